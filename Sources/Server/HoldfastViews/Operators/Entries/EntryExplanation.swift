// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
package import HoldfastCore
import HoldfastOperators
package import HoldfastSystem

/// Explains whether services can use a cache entry.
package struct EntryExplanation: Sendable {
    private let view: CacheEntryView
    private let remainder: KeyRemainder?
    private let lock: Lock
    private let rejection: Rejection?

    /// Why services reject a valid entry.
    package struct Rejection: Sendable {
        let cause: EntryRejection
        /// Whether their settings were only inferred from other entries.
        let isInferred: Bool
    }

    /// The state of the lock under which services load a key.
    package enum Lock: Sendable {
        /// The state of the lock.
        case seen(ResourceStatus)
        /// The reason why the lock could not be read.
        case unknown(String)
    }

    /// Creates an explanation.
    ///
    /// - Parameters:
    ///   - view: The entry.
    ///   - remainder: How long the server keeps the key; `nil` if that is unknown, or if it does not have the key.
    ///   - lock: The lock under which services load the key.
    ///   - rejection: Why services reject the entry although it is valid.
    package init(_ view: CacheEntryView, remainder: KeyRemainder?, lock: Lock, rejection: Rejection?) {
        self.rejection = rejection
        self.view = view
        self.remainder = remainder
        self.lock = lock
    }

    private var status: ResourceStatus? { if case .seen(let status) = self.lock { status } else { nil } }

    /// Sentences for people.
    package var lines: [String] {
        let key = "'\(TerminalText.escaped(self.view.inspection.key))'"
        var lines = ["\(key) \(self.situation)."]
        if let envelope = self.view.envelope {
            let tags = envelope.tags.isEmpty ? "no tags" : "tags \(envelope.tags.joined(separator: ", "))"
            let writer = envelope.writer.isEmpty ? "" : " by \(TerminalText.escaped(envelope.writer))"
            lines.append(
                "Written \(DurationText.short(self.view.inspection.age)) ago\(writer), "
                    + "version \(self.view.inspection.version), "
                    + "\(envelope.payload.count) bytes, \(self.view.codec ?? "-"), \(self.form(of: envelope))"
                    + "\(TerminalText.escaped(tags))."
            )
        }
        if let holdOff = self.view.inspection.holdOff {
            lines.append(
                "It is in the hold-off of a write-through for another \(DurationText.short(holdOff)). "
                    + "Until then, each of its values is fresh for the cache's loadLease at most."
            )
        }
        lines.append(self.outlook)
        lines += self.loading
        return lines
    }

    /// How the value is packed, as parts of a list.
    private func form(of envelope: Envelope) -> String {
        var parts = envelope.schema == 0 ? [] : ["schema version \(envelope.schema)"]
        if let id = envelope.form?.compression, id != 0 {
            parts.append("compressed with \(self.view.formats.name(ofCompression: id))")
        }
        if envelope.needsKeys {
            let key = envelope.form?.keyID.map { "encrypted with the key \(SealedValue.text(ofKeyID: $0))" }
            parts.append(key ?? "signed but not encrypted")
        }
        return parts.map { $0 + ", " }.joined()
    }

    private var situation: String {
        switch self.view.inspection.content {
        case .nothing where self.remainder != nil:
            "holds data that is not a cache entry, until a service writes the key"
        case .tombstone: "\(self.view.absence ?? "")\(self.tombstoneEnd)"
        case .entry(_, .some(let invalidation)) where invalidation.isDamage: self.view.absence ?? ""
        case .entry(_, let invalidation?):
            "\(self.view.absence ?? "") (generation \(invalidation.mark)) after it was loaded"
        case .entry(_, nil) where self.view.absence == nil: self.freshness
        default: self.view.absence ?? "is not there"
        }
    }

    private var tombstoneEnd: String {
        guard case .ends(let left) = self.remainder else { return "" }
        return "; values that were loaded before are rejected for another \(DurationText.short(left))"
    }

    private var freshness: String {
        guard let left = self.view.freshFor else {
            return "is fresh until it is deleted in \(DurationText.short(self.view.keptFor ?? .zero))"
        }
        if left > .zero { return "is fresh for another \(DurationText.short(left))" }
        var text = "has been stale for \(DurationText.short(.zero - left))"
        if let kept = self.view.keptFor { text += " and is deleted in \(DurationText.short(kept))" }
        return text
    }

    /// Whether the value exceeds the default limit of services.
    private var isLarge: Bool {
        self.view.envelope.map { $0.form?.decodedSize ?? $0.payload.count } ?? 0 > CacheLimits.defaultMaximumValue
    }

    /// What a service does for a request now.
    private var outlook: String {
        let loads =
            switch self.lock {
            case .unknown: "load the value, or wait for a load in progress"
            case .seen(let status): status.holders.isEmpty ? "load the value" : "wait for the load in progress"
            }
        if let rejection {
            let services = rejection.isInferred ? "Services with the settings of the other entries" : "Services"
            return "\(services) reject the entry: \(rejection.cause.detail). They \(loads)."
        }
        let needsSettings = self.view.envelope.map { $0.form != nil || $0.codec != ValueCodec.json.rawValue } ?? false
        let uses = needsSettings ? "Services with these settings use the entry" : "Services use the entry"
        switch self.view.state {
        case "not-found" where self.view.inspection.isGiven:
            return "Services answer that there is no value, without loading it."
        case "fresh" where self.isLarge, "revalidating" where self.isLarge:
            return
                "\(uses) if their maximumSharedValue is not smaller (the default is "
                + "\(CacheLimits.defaultMaximumValue) bytes). Other services \(loads)."
        case "fresh": return "\(uses)."
        case "revalidating": return "\(uses), and load a new value in the background."
        case "stale": return "Services \(loads), and use the entry only if that fails."
        case "unreadable": return "Services \(loads), and replace the entry."
        default: return "Services \(loads)."
        }
    }

    private var loading: [String] {
        let status: ResourceStatus
        switch self.lock {
        case .unknown(let reason):
            let shown = TerminalText.escaped(reason)
            return ["Whether a service is loading the value is unknown, because the lock could not be read: \(shown)."]
        case .seen(let seen): status = seen
        }
        if status.holders.isEmpty, let lockDelay = status.restingFor {
            return [
                "The lock for loads is blocked for another \(DurationText.short(lockDelay)), because its holder vanished."
            ]
        }
        let waiters = status.waiters.count
        return status.holders.map { holder in
            let loads = holder.heldFor.map { "has been loading the value for \(DurationText.short($0))" }
            var line = "\(TerminalText.escaped(holder.name)) \(loads ?? "is loading the value")"
            if let left = holder.remaining { line += "; its lease ends in \(DurationText.short(left)) unless renewed" }
            if waiters > 0 { line += "; \(waiters) \(waiters == 1 ? "request waits" : "requests wait") for it" }
            return line + "."
        }
    }

    private var lockError: String? { if case .unknown(let reason) = self.lock { reason } else { nil } }

    /// The explanation for scripts.
    ///
    /// - Parameter lock: Converts the state of the lock.
    /// - Returns: An object without the value.
    package func json(lock: (ResourceStatus) -> JSONValue) -> JSONValue {
        let invalidation: JSONValue
        if case .entry(_, let cause?) = self.view.inspection.content {
            let (kind, text): (String, String?) =
                switch cause.scope {
                case .tag(let tag) where cause.isDamage: ("damage", tag)
                case _ where cause.isDamage: ("damage", nil)
                case .all: ("all", nil)
                case .prefix(let prefix): ("prefix", prefix)
                case .tag(let tag): ("tag", tag)
                }
            invalidation = .object([
                "scope": .string(kind), "name": .optional(text),
                "mark": .integer(Int64(clamping: cause.mark)),
            ])
        } else {
            invalidation = .null
        }
        let stays: JSONValue =
            if case .ends(let left) = self.remainder { .decimal(left.inSeconds, places: 3) } else { .null }
        return .object([
            "entry": self.view.json(),
            "given": .bool(self.view.inspection.isGiven && self.rejection?.isInferred != false),
            "reason": .string(self.situation),
            "invalidated_by": invalidation,
            "stays_s": stays,
            "lock": self.status.map(lock) ?? .null,
            "lock_error": .optional(self.lockError),
            "hold_off_s": CacheEntryView.seconds(self.view.inspection.holdOff),
            "rejection": self.rejection.map {
                .object([
                    "reason": .string($0.cause.reason.rawValue), "detail": .string($0.cause.detail),
                    "inferred": .bool($0.isInferred),
                ])
            } ?? .null,
            "sentences": .array(self.lines.map(JSONValue.string)),
        ])
    }
}
