// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The lines that all versions of `lock_run` and `lock_read` take: fields between tabs, times in microseconds.
///
/// Names and owners have no control characters, so no field can end early.
enum LockCommand {
    static func acquire(_ request: LockRequest) -> String {
        let waited = request.waited > .zero ? " @" + Self.text(request.waited) : ""
        let fields = [
            "acquire", request.resource.name, request.id.secret, request.mode.description, Self.text(request.lease),
            Self.text(request.contention == .queue), Self.text(request.waitLimit ?? Limits.maximumWait),
            Self.text(request.claimTimeout), Self.text(request.lockDelay), String(request.priority),
            Self.text(request.fairness == .barging), Self.text(request.holdingAndCount) + waited, request.owner.line,
        ]
        return fields.joined(separator: "\t")
    }

    static func renew(_ renewal: Renewal) -> String {
        "renew\t\(renewal.key.resource.name)\t\(renewal.key.id.secret)\t\(Self.text(renewal.lease))\t"
            + "\(renewal.mode?.description ?? "")\t\(Self.text(renewal.fencingToken))"
    }

    static func release(_ key: GrantKey) -> String { "release\t\(key.resource.name)\t\(key.id.secret)" }

    static func withdraw(_ key: GrantKey) -> String { "withdraw\t\(key.resource.name)\t\(key.id.secret)" }

    static func convert(_ conversion: Conversion) -> String {
        "convert\t\(conversion.key.resource.name)\t\(conversion.key.id.secret)\t\(conversion.mode)\t"
            + "\(Self.text(conversion.contention == .queue))\t\(Self.text(conversion.holding))\t"
            + Self.text(conversion.fencingToken)
    }

    static func record(_ request: LockRequest) -> String {
        "record\t\(request.resource.name)\t\(Self.text(request.lease))\t\(request.owner.line)"
    }

    /// Returns the command of `lock_complete_v3`.
    static func complete(_ resource: Resource, with record: CommitRecord) -> String {
        switch record {
        case .completion(let request): Self.record(request)
        case .job(_, let retention): "job\t\(resource.name)\t\(Self.text(retention))"
        case .value(let value):
            "value\t\(Hex.text(of: Array(value.key.utf8)))\t\(Self.text(value.retention))\t"
                + "\(Hex.text(of: Array(value.namespace.utf8)))\t\(value.versions.committed)\t\(value.versions.reserved)"
        }
    }

    /// Returns the name that a command of locks or of jobs is about.
    static func name(in command: String) -> String? { command.parts(between: "\t", most: 3).dropFirst().first }

    static func revoke(_ resource: Resource) -> String { "revoke\t\(resource.name)" }

    static func force(_ resource: Resource) -> String { "force\t\(resource.name)" }

    static func permits(_ permits: Int, of resource: Resource, within limit: RateLimit) -> String {
        "permits\t\(resource.name)\t\(Int64(permits) * limit.intervalNanoseconds)\t\(limit.recoveryNanoseconds)"
    }

    static func status(_ resource: Resource) -> String { "status\t\(resource.name)" }

    static func waits(of owner: OwnerID) -> String { "waits\t\(owner.id)\t\(Limits.maximumWaitGraph)" }

    /// The server selects more names than the pattern matches, because `_` would be a byte in some encodings.
    static func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) -> String {
        let scalars = pattern.description.withoutControls.unicodeScalars
        let prefix = String(scalars.prefix { $0 != "*" && $0 != "?" })
        let like = scalars.map {
            "*?".unicodeScalars.contains($0) ? "%" : "%_\\".unicodeScalars.contains($0) ? "\\\($0)" : "\($0)"
        }
        return
            "survey\t\(cursor?.rawValue.withoutControls ?? "")\t\(prefix)\t\(like.joined())\t\(Limits.maximumSurveyPage)"
    }

    private static func text(_ duration: Duration) -> String {
        String((min(max(duration, .zero), Limits.maximumWait).nanoseconds + 999) / 1000)
    }

    private static func text(_ token: FencingToken?) -> String { token.map { "\(Int64(clamping: $0.rawValue))" } ?? "" }

    private static func text(_ flag: Bool) -> String { flag ? "t" : "f" }

    private static func text(_ references: [String]) -> String { references.joined(separator: " ").withoutControls }
}
