// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
public import HoldfastSystem

/// An operation that took long, as ``SlowOperationLog`` records it.
public struct SlowOperation: Sendable, Hashable, Codable {
    /// When it ended.
    public let time: Date
    /// The duration in seconds.
    public let seconds: Double
    /// What was called: the name of a store, or `cache` and the name of a cache.
    public let target: String
    /// The operation, such as `acquire` or `load`.
    public let operation: String
    /// The lock, or `nil` if the operation concerns several.
    public let name: String?
    /// The process.
    public let process: String
    /// The error, or `nil` if the operation succeeded.
    public let error: String?

    /// A line of the log: JSON, with the time as RFC 3339.
    func line() throws -> Data {
        let encoder = JSONEncoder()
        encoder.dateEncodingStrategy = .iso8601
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return try encoder.encode(self) + [UInt8(ascii: "\n")]
    }

    /// Reads the lines of a log; skips those that are damaged.
    ///
    /// - Parameter bytes: The file.
    /// - Returns: The operations in the order of the file.
    package static func all(in bytes: Data) -> [SlowOperation] {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .iso8601
        return bytes.split(separator: UInt8(ascii: "\n")).compactMap { try? decoder.decode(Self.self, from: $0) }
    }
}
