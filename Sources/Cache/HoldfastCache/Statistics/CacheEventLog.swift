// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem

/// Says which line of the log each event of caches becomes.
struct CacheEventLog: CacheObserver {
    let sink: any LogSink

    func observe(_ event: CacheEvent) {
        switch event {
        // The events of each load cost nothing in a log that leaves them out.
        case .loaded where self.sink.level > .debug, .timed where self.sink.level > .trace: break
        case .loaded(let cache, let duration, let isBackground):
            self.log(
                isBackground ? "loaded in the background" : "loaded",
                at: .debug,
                fields: .cache(cache),
                .duration(duration)
            )
        case .loadFailed(let cache, let duration, let error):
            self.log("load failed", at: .info, fields: .cache(cache), .duration(duration), .error(error))
        case .loadAbandoned(let cache): self.log("load abandoned", at: .info, fields: .cache(cache))
        case .loadSuperseded(let cache):
            self.log("loaded value not stored: it was invalidated during the load", at: .debug, fields: .cache(cache))
        case .staleServed(let cache, let reason):
            self.log("stale value served", at: .debug, fields: .cache(cache), .reason(reason.rawValue))
        case .bulkheadFull(let cache):
            self.log("load rejected: too many are in progress", at: .warning, fields: .cache(cache))
        case .timed(let cache, let step, let duration):
            self.log("step ended", at: .trace, fields: .cache(cache), .duration(duration), .reason(step.rawValue))
        case .unlockedFill(let cache, let error):
            self.log(
                "loaded or wrote without a lock: the lock service is down",
                at: .info,
                fields: .cache(cache),
                .error(error)
            )
        default: self.observeTier(event)
        }
    }

    func observe(_ change: CacheHealthChange) {
        guard let error = change.error else {
            return self.log("part works again", at: .info, fields: .part(change.part))
        }
        self.log("part does not work; it is tried again", at: .warning, fields: .part(change.part), .error(error))
    }

    func observe(_ rejected: RejectedValue) {
        self.log("entry rejected", at: .info, fields: .cache(rejected.cache), .reason(rejected.detail))
    }

    private func observeTier(_ event: CacheEvent) {
        switch event {
        case .tierFailed(let cache, let error):
            self.log("call of the shared tier failed", at: .info, fields: .cache(cache), .error(error))
        case .tierOutage(let tier, let error):
            self.log(
                "shared tier is down; it is not used for a while",
                at: .warning,
                fields: .tier(tier),
                .error(error)
            )
        case .unreadable(let cache):
            self.log(
                "entry of the shared tier is not readable by this program; loading the key",
                at: .info,
                fields: .cache(cache)
            )
        case .unshared(let cache):
            self.log(
                "value not written to the shared tier: too large or not encodable",
                at: .info,
                fields: .cache(cache)
            )
        case .invalidationFailed(let cache, let error):
            self.log("invalidation did not reach the shared tier", at: .warning, fields: .cache(cache), .error(error))
        default: self.observeWriter(event)
        }
    }

    private func observeWriter(_ event: CacheEvent) {
        switch event {
        case .written(let cache, let count, let duration):
            self.log(
                "changes written to the source",
                at: .debug,
                fields: .cache(cache),
                .duration(duration),
                .count(count)
            )
        case .writeFailed(let cache, let count, let error):
            self.log(
                "changes not written to the source",
                at: .info,
                fields: .cache(cache),
                .error(error),
                .count(count)
            )
        case .writeParked(let cache, let attempts, let error):
            self.log(
                "change became a dead letter",
                at: .warning,
                fields: .cache(cache),
                .error(error),
                .count(attempts)
            )
        case .deadLettersFull(let cache):
            self.log("too many dead letters; a change is tried again instead", at: .warning, fields: .cache(cache))
        case .writesLeft(let cache, let count):
            self.log("stopped with changes left in the journal", at: .info, fields: .cache(cache), .count(count))
        case .journalTorn(let cache, let bytes):
            self.log(
                "journal ended with an incomplete record, which was cut off",
                at: .info,
                fields: .cache(cache),
                .count(bytes)
            )
        case .journalUnreadable(let cache, let count):
            self.log(
                "journal has changes that this program cannot read",
                at: .error,
                fields: .cache(cache),
                .count(count)
            )
        case .journalFailed(let cache, let error):
            self.log("journal cannot be written", at: .warning, fields: .cache(cache), .error(error))
        case .journalNotShortened(let cache, let error):
            self.log("journal cannot be compacted and grows", at: .warning, fields: .cache(cache), .error(error))
        default: break
        }
    }

    private func log(_ message: String, at level: LogLevel, fields: Field...) {
        self.sink.log(message, at: level, fields: Dictionary(fields.map { ($0.key, $0.value) }) { $1 })
    }

    /// A key and a value of the metadata of a message.
    private struct Field {
        let key: String
        let value: String

        static func cache(_ name: String) -> Field { Field(key: CacheNames.cache, value: name) }
        static func tier(_ name: String) -> Field { Field(key: CacheNames.tier, value: name) }
        static func part(_ part: CachePart) -> Field { Field(key: CacheNames.part, value: "\(part)") }
        static func duration(_ duration: Duration) -> Field { Field(key: "duration", value: duration.brief) }
        static func reason(_ reason: String) -> Field { Field(key: CacheNames.reason, value: reason) }
        static func error(_ error: any Error) -> Field { Field(key: "error", value: ErrorText.forLog(error)) }
        static func count(_ count: Int) -> Field { Field(key: "count", value: "\(count)") }
    }
}
