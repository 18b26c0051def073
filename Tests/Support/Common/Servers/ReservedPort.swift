// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// A port of the loopback interface that the system gives to nobody else for as long as the object exists.
///
/// A port that is merely free now can be given to another test before the server binds it, or while the server is
/// down. The clients of one test then talk to the server of another. A reservation is a socket that is bound with
/// `SO_REUSEADDR` and does not listen. Linux skips its port when it chooses one, lets a server with the same option
/// listen on it, and refuses connections while none does.
///
/// macOS would keep the server from binding the port, so there it is merely a port that was free.
package final class ReservedPort: Sendable {
    /// The number of the port.
    package let number: UInt16
    private let descriptor: Int32?

    /// Reserves a port.
    ///
    /// - Throws: ``LockError`` when there is none.
    package init() throws {
        let (descriptor, port) = try LoopbackSocket.bind(sharingPort: true)
        self.number = port
        #if os(Linux)
        self.descriptor = descriptor
        #else
        close(descriptor)
        self.descriptor = nil
        #endif
    }

    deinit { if let descriptor = self.descriptor { close(descriptor) } }
}
