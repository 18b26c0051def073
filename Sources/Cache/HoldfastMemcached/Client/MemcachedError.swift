// SPDX-License-Identifier: Apache-2.0

/// An error of a Memcached client.
///
/// Messages never contain values or passwords.
package struct MemcachedError: Error, Sendable {
    /// The kind of an error.
    ///
    /// A code never changes its meaning.
    package struct Code: Sendable, Hashable, CustomStringConvertible {
        /// The code's name.
        package let description: String

        /// The server cannot be reached, closed the connection or did not answer in time.
        ///
        /// If a command was sent, it may have taken effect.
        package static let unavailable = Code(description: "unavailable")
        /// The server refused the login or the command, and would refuse it again.
        package static let refused = Code(description: "refused")
        /// The server sent something that is no answer to the command.
        package static let unreadable = Code(description: "unreadable")
        /// The value is larger than the server accepts.
        package static let valueTooLarge = Code(description: "valueTooLarge")
        /// A key, a value or a setting is out of its range; nothing was sent.
        package static let invalidArgument = Code(description: "invalidArgument")
        /// Too many commands wait for an answer; nothing was sent.
        package static let limitReached = Code(description: "limitReached")
        /// The server was restarted since the process that the caller named; nothing was sent.
        package static let restarted = Code(description: "restarted")
        /// The client is closed; nothing was sent.
        package static let closed = Code(description: "closed")
    }

    /// The kind of error.
    package let code: Code
    /// The message.
    package let message: String

    /// Creates an error.
    ///
    /// - Parameters:
    ///   - code: The kind of error.
    ///   - message: The message.
    package init(_ code: Code, message: String) {
        self.code = code
        self.message = message
    }
}

extension MemcachedError: CustomStringConvertible {
    /// The code and the message.
    package var description: String { "\(self.code): \(self.message)" }
}
