// SPDX-License-Identifier: Apache-2.0

/// Why a pickle cannot be read or written.
public struct PickleError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The kinds of errors.
    public enum Code: Hashable, Sendable {
        /// The bytes are no pickle, are cut off, or contradict themselves.
        case damaged
        /// The pickle asks for a class or function that is not plain data.
        case unsupportedName
        /// The pickle uses an instruction that plain data does not need.
        case unsupportedInstruction
        /// A value has no counterpart on the other side, such as a list as a key.
        case unsupportedValue
        /// A container contains itself.
        case selfContaining
        /// A limit of ``PickleLimits`` is exceeded.
        case limitExceeded
    }

    /// The kind of error.
    public let code: Code

    /// What is wrong, for a log.
    public let message: String

    /// Creates an error.
    ///
    /// - Parameters:
    ///   - code: The kind of error.
    ///   - message: What is wrong.
    public init(_ code: Code, message: String) {
        self.code = code
        self.message = message
    }

    /// The message.
    public var description: String { self.message }
}
