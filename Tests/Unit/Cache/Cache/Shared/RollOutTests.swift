// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Stores each run of equal bytes as its length and the byte.
struct RunLengthCompression: CacheCompression {
    var id: UInt8 = 201
    let name = "run length"

    func compress(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
        bytes.reduce(into: []) { runs, byte in
            if runs.last == byte, runs[runs.count - 2] < .max { runs[runs.count - 2] += 1 } else { runs += [1, byte] }
        }
    }

    func decompress(_ bytes: ArraySlice<UInt8>, decodedSize: Int) -> [UInt8] {
        stride(from: bytes.startIndex, to: bytes.endIndex - 1, by: 2).flatMap {
            repeatElement(bytes[$0 + 1], count: Int(bytes[$0]))
        }
    }
}

/// The steps of `Docs/AddOns.md`, "Change the settings of a running service".
@Suite("Roll-outs of the settings of values", .timeLimit(.minutes(15)))
struct RollOutTests {
    typealias Step = @Sendable (inout CacheConfiguration<String, String>) -> Void

    struct RollOut: Sendable, CustomTestStringConvertible {
        let testDescription: String
        /// What all steps have in common.
        var common: Step = { _ in }
        let steps: [Step]

        func hidesNames(at step: Int) -> Bool {
            var configuration = CacheConfiguration<String, String>()
            self.common(&configuration)
            self.steps[step](&configuration)
            return configuration.encryption != nil && configuration.encryptsValues && configuration.packsValues
        }
    }

    static let long = String(repeating: "a", count: 1000)

    private static func keys(_ writer: UInt32, _ others: UInt32...) -> SumEncryption {
        SumEncryption(writer: writer, keys: Set(others + [writer]))
    }

    private static let (runs, otherRuns) = (RunLengthCompression(), RunLengthCompression(id: 202))
    private static let everything: Step = { ($0.compression, $0.encryption, $0.schemaVersion) = (runs, keys(1), 2) }

    private static let compression: [Step] = [
        { $0.compression = nil }, { ($0.compression, $0.readableCompressions) = (nil, [runs]) }, { _ in },
    ]
    private static let otherCompression: [Step] = [
        { _ in }, { $0.readableCompressions = [otherRuns] },
        { ($0.compression, $0.readableCompressions) = (otherRuns, [runs]) }, { $0.compression = otherRuns },
    ]
    private static let encryption: [Step] = [
        { $0.encryption = nil }, { $0.encryptsValues = false }, { _ in },
    ]
    private static let rotation: [Step] = [
        { _ in }, { $0.encryption = keys(1, 2) }, { $0.encryption = keys(2, 1) }, { $0.encryption = keys(2) },
    ]
    private static let schema: [Step] = [
        { _ in }, { $0.readableSchemaVersions = [3] }, { ($0.schemaVersion, $0.readableSchemaVersions) = (3, [2]) },
        { $0.schemaVersion = 3 },
    ]
    private static let allAtOnce: [Step] = [
        { ($0.compression, $0.encryption, $0.schemaVersion) = (nil, nil, 0) }, { $0.packsValues = false },
        { $0.readableSchemaVersions = [0] }, { _ in },
    ]

    static let rollOuts = [
        RollOut(testDescription: "compression alone", common: { $0.compression = runs }, steps: compression),
        RollOut(testDescription: "encryption alone", common: { $0.encryption = keys(1) }, steps: encryption),
        RollOut(testDescription: "schema version alone", common: { $0.schemaVersion = 2 }, steps: schema),
        RollOut(testDescription: "compression", common: everything, steps: compression),
        RollOut(testDescription: "another compression", common: everything, steps: otherCompression),
        RollOut(testDescription: "encryption", common: everything, steps: encryption),
        RollOut(testDescription: "another key", common: everything, steps: rotation),
        RollOut(testDescription: "schema version", common: everything, steps: schema),
        RollOut(
            testDescription: "first schema version",
            common: { $0.schemaVersion = 2 },
            steps: allAtOnce.prefix(2) + [{ $0.readableSchemaVersions = [0] }, { _ in }]
        ),
        RollOut(
            testDescription: "encryption in two steps",
            common: { $0.encryption = keys(1) },
            steps: [{ $0.encryption = nil }, { $0.packsValues = false }, { _ in }]
        ),
        RollOut(testDescription: "all at once", common: everything, steps: allAtOnce),
    ]

    @Test("processes of one step and of adjacent steps share values, absent values and counters", arguments: rollOuts)
    func neighbours(rollOut: RollOut) throws {
        for first in rollOut.steps.indices {
            for second in rollOut.steps.indices where abs(first - second) <= 1 {
                // The step that hides the names of entries begins with an empty cache.
                guard rollOut.hidesNames(at: first) == rollOut.hidesNames(at: second) else { continue }
                try simulate { clock in
                    let shared = Shared(clock: clock)
                    let nodes = try [first, second].map { step in
                        try Node(shared, hasBus: false, hasLocks: false) {
                            rollOut.common(&$0)
                            rollOut.steps[step](&$0)
                        }
                    }
                    let pair: Comment = "step \(first), then step \(second)"
                    try await nodes[0].run {
                        try await nodes[1].run {
                            try await nodes[0].cache.set(Self.long, for: "value")
                            #expect(try await nodes[1].cache.get("value") == Self.long, pair)
                            _ = try? await nodes[0].cache.value(for: "absent") { throw NotFound() }
                            await #expect(throws: NotFound.self, pair) { try await nodes[1].value("absent", "loaded") }
                            var counter: String?
                            for node in nodes + nodes {
                                counter = try await node.cache.update("n") { ($0 ?? Self.long) + "+" }
                            }
                            #expect(counter == Self.long + "++++", pair)
                        }
                    }
                }
            }
        }
    }

    @Test("a dead letter in a journal survives all steps, and the way back", arguments: rollOuts)
    func journal(rollOut: RollOut) throws {
        try simulate { clock in
            let journal = PaperJournal()
            for (number, step) in (rollOut.steps + rollOut.steps.reversed()).enumerated() {
                let written = try Written(clock: clock) {
                    .behind($0, journal: journal)
                } configure: {
                    rollOut.common(&$0)
                    step(&$0)
                }
                written.source.fail { _ in PermanentWriteFailure("refused") }
                try await written.run {
                    if number == 0 { try await written.cache.writeToSource(Self.long, for: "a") }
                }
                #expect(written.cache.deadLetters().map(\.change.action) == [.set(Self.long)], "run \(number)")
            }
        }
    }
}
