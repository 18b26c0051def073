// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastSystem

/// Who did something, and from where.
public struct AuditActor: Sendable, Hashable {
    /// The name of the access token or certificate; `nil` if the client did not prove who it is.
    public var name: String?
    /// The role that the name has.
    public var role: String?
    /// The network address of the client.
    public var address: String?

    /// Creates an actor.
    ///
    /// - Parameters:
    ///   - name: The name of the access token or certificate, never the token itself.
    ///   - role: The role that the name has.
    ///   - address: The network address of the client.
    public init(name: String?, role: String? = nil, address: String? = nil) {
        self.name = name
        self.role = role
        self.address = address
    }
}

/// How an action ended.
public enum AuditOutcome: Sendable, Hashable {
    /// It took effect.
    case ok
    /// It was refused, for the reason that a stable error code names.
    case refused(code: String)
    /// It failed, for the reason that a stable error code names.
    case failed(code: String)
}

/// Something that happened, as ``AuditLog`` records it.
///
/// ```swift
/// var entry = AuditEntry(.revoke, by: actor, on: "nightly", reason: "stuck since Monday")
/// entry.details["holder"] = "worker-3"
/// audit.record(entry)
/// ```
///
/// Strings can come from clients: they are escaped, and cut when they are too long. Never put secrets into them.
///
/// In the entries of `holdfast serve` and of the commands:
///
/// - `details` has the `key`, `tag`, `prefix` or `all` of a cache, the `holders` of a lock that a command revokes, and
///   the `role`, `locks`, `caches`, `from` and `expires` of a new client.
/// - `cache warm` and `cache train` write one `cache.set` with the detail `command`; `warm` adds `file` and `loaded`.
/// - The actor of a command is the user of the machine. Under `sudo`, the detail `sudo_user` has `$SUDO_USER`.
/// - A change that could not be announced on the bus has the outcome `ok` and the detail `notified: false`. After
///   `failed` with `tierUnavailable` or `storeUnavailable`, or a `change.begin` alone, the change may have been made.
/// - After `failed` with `auditUnavailable`, the change was not made or the value was not shown.
/// - `access.granted` is recorded once for each client and address, and `access.denied` for each refused request that
///   has a token or certificate. Its `code` is `unknown`, `expired`, `network`, `forbidden` or `otherSite`. A server
///   without tokens records `forwarded`, `foreignHost` and `otherMachine`.
/// - Renewals are only counted, in the hourly `log.head`.
/// - A request's id is cut to 8 digits, which cannot release its lock. A token in a reason loses its secret.
public struct AuditEntry: Sendable, Hashable {
    /// What was done.
    public var action: AuditAction
    /// Who did it; `nil` for the server itself.
    public var actor: AuditActor?
    /// The lock, cache, client or setting.
    public var resource: String?
    /// How it ended.
    public var outcome: AuditOutcome
    /// Why somebody did it, in their words.
    public var reason: String?
    /// Further facts by name; at most ``maximumDetails`` are recorded.
    public var details: [String: String] = [:]
    /// When it happened.
    public var time: Date
    /// The start of the request's id, which identifies it without the right to release its lock.
    public private(set) var request: String?

    /// Creates an entry for something that happens now.
    ///
    /// - Parameters:
    ///   - action: What was done.
    ///   - actor: Who did it; `nil` for the server itself.
    ///   - resource: The lock, cache, client or setting.
    ///   - outcome: How it ended.
    ///   - reason: Why somebody did it, in their words.
    public init(
        _ action: AuditAction,
        by actor: AuditActor?,
        on resource: String? = nil,
        outcome: AuditOutcome = .ok,
        reason: String? = nil
    ) {
        self.action = action
        self.actor = actor
        self.resource = resource
        self.outcome = outcome
        self.reason = reason
        self.time = Date.now
    }

    /// Adds the id of the request, of which only the first 8 digits are recorded.
    ///
    /// - Parameter id: The id.
    public mutating func identify(by id: RequestID) { self.request = id.reference }
}

extension AuditEntry {
    /// The number of details that are recorded.
    public static let maximumDetails = 8
    /// The longest resource in bytes; longer ones are cut, and end with `…`.
    static let maximumResource = 1024
    /// The longest reason in bytes.
    static let maximumReason = 512
    /// The longest name, role, address or detail in bytes.
    static let maximumText = 256

    /// The entry with short strings, so that a queue of entries has a limited size.
    var limited: AuditEntry {
        var entry = self
        entry.action = AuditAction(Self.limited(self.action.name), kind: self.action.kind)
        entry.actor = self.actor.map {
            AuditActor(
                name: $0.name.map { Self.limited($0) },
                role: $0.role.map { Self.limited($0) },
                address: $0.address.map { Self.limited($0) }
            )
        }
        entry.resource = self.resource.map { Self.limited($0, to: Self.maximumResource) }
        entry.reason = self.reason.map { Self.limited($0, to: Self.maximumReason) }
        switch self.outcome {
        case .ok: break
        case .refused(let code): entry.outcome = .refused(code: Self.limited(code))
        case .failed(let code): entry.outcome = .failed(code: Self.limited(code))
        }
        if self.details.count > Self.maximumDetails || self.details.contains(where: Self.isLong) {
            let kept = self.details.sorted { $0.key < $1.key }.prefix(Self.maximumDetails)
            entry.details = Dictionary(kept.map { (Self.limited($0.key), Self.limited($0.value)) }) { first, _ in first
            }
        }
        return entry
    }

    private static func isLong(_ detail: (key: String, value: String)) -> Bool {
        max(detail.key.utf8.count, detail.value.utf8.count) > Self.maximumText
    }

    /// Cuts a string at the start of a character.
    private static func limited(_ text: String, to limit: Int = maximumText) -> String {
        guard text.utf8.count > limit else { return text }
        var bytes = Array(text.utf8.prefix(limit + 1))
        while let last = bytes.popLast(), last & 0xC0 == 0x80 {}
        return String(decoding: bytes, as: UTF8.self) + "…"
    }
}
