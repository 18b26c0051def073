// SPDX-License-Identifier: Apache-2.0

/// A version of the pickle format that a ``PickleWriter`` writes.
public enum PickleProtocol: UInt8, Hashable, Sendable {
    /// The format that Python 2.3 and all later versions read.
    case two = 2
    /// The format that Python 3.4 and all later versions read.
    case four = 4
}

/// Writes pickles that Python loads as equal values of equal types.
///
/// ```swift
/// let bytes = try PickleWriter().write(["total": 3, "names": ["a", "b"]])
/// ```
public struct PickleWriter: Sendable {
    /// The version of the format.
    public var version: PickleProtocol

    /// Creates a writer.
    ///
    /// - Parameter version: The version of the format.
    public init(version: PickleProtocol = .four) {
        self.version = version
    }

    /// Writes a value.
    ///
    /// - Parameter value: The value.
    /// - Returns: The pickle.
    /// - Throws: ``PickleError`` if Python would not load the value, because a list is a key, or if it is nested deeper
    ///   than a ``PickleReader`` accepts.
    public func write(_ value: PythonValue) throws(PickleError) -> [UInt8] {
        var output = PickleOutput(version: self.version)
        try output.write(value)
        return output.finish()
    }
}
