// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastKeyValue

// The formats that all tiers share. Checksums are added to the input, so that changes reach the fields behind them.

extension Fuzzer {
    /// An envelope (`HFE`) is the same after it was written again, and is refused under another key.
    static let envelope = Fuzzer(
        name: "hfe",
        seeds: { Envelope.samples.map { $0.encoded(for: "key", in: "cache").dropLast(8) } },
        check: { input in
            func read(_ bytes: [UInt8], for key: String = "key") throws -> Envelope {
                try Envelope(bytes, for: key, in: "cache", limit: 100)
            }
            _ = try? read(input)
            var bytes = input
            bytes.append(FNV1a.hash("cache\0key\0".bytes + input), width: 8)
            guard let envelope = try? read(bytes) else { return }
            require(try read(envelope.encoded(for: "key", in: "cache")) == envelope, "\(envelope) has changed")
            require(Envelope.generation(of: bytes) == envelope.generation, "the two readers of the generation differ")
            require((try? read(bytes, for: "other")) == nil, "the envelope is valid for another key")
        }
    )

    /// A table of invalidations (`HFML`) takes a further one, and keeps it when it is written again.
    static let marks = Fuzzer(
        name: "hfml",
        seeds: {
            var table = GenerationTable(epoch: 1_763_914_407_000_000, isFirst: true)
            return [InvalidationScope.all, .prefix("é"), .prefix("e\u{301}"), .tag("a"), .tag("b")].map { scope in
                _ = table.invalidate(scope, keepFor: .seconds(60), now: now)
                return table.encoded(now: now).dropLast(8)
            }
        },
        check: { input in
            _ = GenerationTable(input[...], age: 0, now: now)
            var bytes = input
            bytes.append(FNV1a.hash(input), width: 8)
            guard var table = GenerationTable(bytes[...], age: 5, now: now) else { return }
            let before = table.marks.current
            let mark = table.invalidate(.tag("tag"), keepFor: .seconds(60), now: now)
            require(mark > before, "the generation has not grown")
            guard mark < CacheLimits.highestVersion else { return }
            let again = GenerationTable(table.encoded(now: now)[...], age: 0, now: now)
            require(again?.generation(of: "tag") == mark && again?.current == mark, "the invalidation is lost")
        }
    )

    /// A message of the bus (`HFB`) is the same after it was written again.
    static let bus = Fuzzer(
        name: "bus",
        seeds: {
            let changes: [BusMessage.Change] = [
                .changed(key: "a", version: 1), .refreshed(key: "ä", version: 2), .expired(key: "c", version: .max),
                .invalidated(.tag("t"), generation: 4), .invalidated(.prefix("p"), generation: 5),
                .invalidated(.all, generation: 6),
            ]
            return ["", "keyspace"].map { keyspace in
                var message = BusMessage(origin: 7, sequence: 1, namespace: "cache", changes: changes)
                message.keyspace = keyspace
                return message.encoded
            }
        },
        check: { input in
            guard var message = BusMessage(input) else { return }
            // Unknown changes are not written, and a key that begins with NUL stands for the keyspace.
            message.changes.removeAll { change in
                if case .refreshed(let key, 0) = change { key.utf8.first == 0 } else { change == .unknown }
            }
            require(BusMessage(message.encoded) == message, "\(message) has changed")
        }
    )
}

private let now = ContinuousClock.now

extension Envelope {
    /// A plain envelope, one with all members, and a compressed and encrypted one.
    static var samples: [Envelope] {
        var full = Envelope(codec: 1)
        (full.generation, full.freshFor, full.revalidateFor, full.keptFor, full.loadTime) = (7, 10, 20, 30, 5)
        (full.entityTag, full.writer, full.tags, full.payload) = ("v1", "host", ["a", "ä"], [1, 2, 3])
        var packed = full
        packed.form = PackedForm(schema: 2, compression: 1, decodedSize: 50, keyID: 9)
        return [Envelope(codec: 1), full, packed]
    }
}
