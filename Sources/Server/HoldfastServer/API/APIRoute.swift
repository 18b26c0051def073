// SPDX-License-Identifier: Apache-2.0

/// A set of routes that `openapi.yaml` describes, each written as `METHOD /path`.
protocol RouteList: RawRepresentable<String>, CaseIterable, Sendable {
    /// Whether the limit for the number of requests of a client applies.
    var isLimited: Bool { get }
}

extension RouteList {
    private var words: [Substring] { self.rawValue.split(separator: " ") }

    /// The HTTP method.
    var method: String { String(self.words[0]) }
    /// The path below that of the API.
    var path: String { String(self.words[1]) }

    /// The method, and HEAD beside GET.
    var methods: [String] { self.method == "GET" ? ["GET", "HEAD"] : [self.method] }

    var isLimited: Bool { true }
}

/// The routes for locks.
enum APIRoute: String, RouteList {
    case acquire = "POST /locks/acquire"
    case hold = "POST /locks/hold"
    case revoke = "POST /locks/revoke"
    case renew = "POST /holds/renew"
    case release = "POST /holds/release"
    case convert = "POST /holds/convert"
    case list = "GET /locks"
    case why = "GET /locks/why"
    case leader = "GET /locks/leader"
    case events = "GET /events"
    case jobs = "GET /jobs"
    case runJob = "POST /jobs/run"
    case retryJob = "POST /jobs/retry"
    case pauseJob = "POST /jobs/pause"
    case resumeJob = "POST /jobs/resume"
    case cancelJob = "POST /jobs/cancel"
    case dismissJob = "POST /jobs/dismiss"
    case description = "GET /openapi.yaml"

    /// Renewals and releases are never limited, because a refused one could cost a lock.
    var isLimited: Bool {
        switch self {
        case .acquire, .hold, .revoke, .list, .why, .leader, .events, .jobs, .runJob, .retryJob, .pauseJob, .resumeJob,
            .cancelJob, .dismissJob:
            true
        case .renew, .release, .convert, .description: false
        }
    }
}

/// The routes for caches.
///
/// A value and a profile need POST, so that no page of another site can cause an audit entry or work in the processes.
enum CacheRoute: String, RouteList {
    case overview = "GET /caches"
    case show = "GET /caches/show"
    case sizes = "GET /caches/sizes"
    case keys = "GET /caches/keys"
    case explain = "GET /caches/explain"
    case value = "POST /caches/value"
    case remove = "POST /caches/remove"
    case invalidate = "POST /caches/invalidate"
    case profile = "POST /profile"
}

/// The routes for tokens.
enum TokenRoute: String, RouteList {
    case list = "GET /tokens"
    case create = "POST /tokens/create"
    case revoke = "POST /tokens/revoke"
}
