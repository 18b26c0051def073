// SPDX-License-Identifier: Apache-2.0

/// An error of a Memcached client.
///
/// Messages never contain values or passwords.
public struct MemcachedError: Error, Sendable {
    /// The kind of an error.
    ///
    /// A code never changes its meaning.
    public struct Code: Sendable, Hashable, CustomStringConvertible {
        /// The code's name.
        public let description: String

        /// The server cannot be reached, closed the connection or did not answer in time.
        ///
        /// If a command was sent, it may have taken effect.
        public static let unavailable = Code(description: "unavailable")
        /// The server refused the login or the command, and would refuse it again.
        public static let refused = Code(description: "refused")
        /// The server sent something that is no answer to the command.
        public static let unreadable = Code(description: "unreadable")
        /// The value is larger than the server accepts.
        public static let valueTooLarge = Code(description: "valueTooLarge")
        /// A key, a value or a setting is out of its range; nothing was sent.
        public static let invalidArgument = Code(description: "invalidArgument")
        /// Too many commands wait for an answer; nothing was sent.
        public static let limitReached = Code(description: "limitReached")
        /// The server was restarted since the process that the caller named; nothing was sent.
        public static let restarted = Code(description: "restarted")
        /// The client is closed; nothing was sent.
        public static let closed = Code(description: "closed")
    }

    /// The kind of error.
    public let code: Code
    /// The message.
    public let message: String

    /// Creates an error.
    ///
    /// - Parameters:
    ///   - code: The kind of error.
    ///   - message: The message.
    public init(_ code: Code, message: String) {
        self.code = code
        self.message = message
    }
}

extension MemcachedError: CustomStringConvertible {
    /// The code and the message.
    public var description: String { "\(self.code): \(self.message)" }
}
