// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastSystem

#if Hummingbird
import Hummingbird
import NIOCore
#endif

/// The answer to a request that failed, as `application/problem+json` (RFC 9457).
struct Problem: Error {
    /// The HTTP status.
    let status: Int
    /// A stable name of the reason, for programs.
    let code: String
    /// One sentence for people.
    let detail: String
    /// Whether it is certain that the request had no effect.
    ///
    /// If not, the client has to repeat it.
    let isOutcomeKnown: Bool
    /// Further members of the answer.
    var members: JSONObject
    /// For a request with several locks, why it failed for each of them.
    var failures: [HoldResult.Failure?]?
    #if Hummingbird
    /// Further headers of the answer.
    var headers: HTTPFields = [:]
    #endif

    init(
        _ status: Int,
        code: String,
        detail: String,
        isOutcomeKnown: Bool = true,
        members: JSONObject = [:]
    ) {
        self.status = status
        self.code = code
        self.detail = detail
        self.isOutcomeKnown = isOutcomeKnown
        self.members = members
    }

    /// A member of a request, or the whole request, that is not as it should be.
    static func invalid(_ detail: String) -> Problem { Problem(422, code: "invalidArgument", detail: detail) }

    /// A change without a reason.
    static func missingReason(why change: String) -> Problem {
        .invalid("reason is missing: say why \(change); the audit log keeps it")
    }

    /// A request whose id was used for a lock that has ended.
    static let ended = Problem(
        410,
        code: "ended",
        detail: "the request has ended: its lock was released or taken away; send a new id for a new request"
    )

    /// The JSON object.
    var json: JSONObject {
        [
            "type": .string("about:blank"), "status": .integer(Int64(self.status)), "code": .string(self.code),
            "detail": .string(self.detail), "outcome_known": .bool(self.isOutcomeKnown),
        ] + self.members
    }
}

extension Problem {
    /// The answer to a request that ended with an error.
    init(for error: any Error) {
        switch error {
        case let problem as Problem: self = problem
        case let error as LockError: self.init(error)
        case let error as CacheError: self.init(error)
        case is CancellationError:
            // The client has gone, or the server ends.
            self.init(
                503,
                code: "shuttingDown",
                detail: "the server ends; send the request again",
                isOutcomeKnown: false
            )
        default: self.init(500, code: "internal", detail: "the request failed", isOutcomeKnown: false)
        }
    }

    /// The answer to a request for which the lock engine or the store had an error.
    init(_ error: LockError) {
        var members: JSONObject = [:]
        if !error.blockers.isEmpty { members["blockers"] = .array(error.blockers.map(LockView.json)) }
        let isOutcomeKnown = error.code != .storeUnavailable
        self.init(
            Self.status(of: error),
            code: error.code.description,
            detail: error.message,
            isOutcomeKnown: isOutcomeKnown,
            members: members
        )
    }

    /// The answer to a request for which a cache, its tier or its bus had an error.
    init(_ error: CacheError) {
        let status =
            switch error.code {
            case .invalidArgument: 422
            case .unknownCache: 404
            case .tierRefused where !error.isTemporary: 502
            default: error.httpStatus
            }
        self.init(status, code: error.code.description, detail: error.message, isOutcomeKnown: status < 500)
    }

    private static func status(of error: LockError) -> Int {
        switch error.code {
        case .invalidArgument, .invalidResource, .unsupported: 422
        case .lost: 410
        case .timeout: 409
        case .limitReached: 429
        case .storeRefused where !error.isTemporary: 502
        default: error.httpStatus
        }
    }
}

#if Hummingbird
extension Problem {
    /// The HTTP response.
    var response: Response {
        Response(
            status: HTTPResponse.Status(code: self.status),
            headers: [.contentType: "application/problem+json", .cacheControl: "no-store"] + self.headers,
            body: ResponseBody(byteBuffer: ByteBuffer(string: JSONValue.object(self.json).text))
        )
    }
}
#endif
