// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import NIOCore
import NIOPosix

/// Describes network errors in messages.
enum NetworkFailure {
    /// Returns a description of a connection error.
    static func words(_ error: any Error) -> String {
        switch error {
        case let error as NIOConnectionError:
            // Several addresses may have been tried. The error of a connection is more useful than that of an unknown
            // name.
            if let last = error.connectionErrors.last { return self.words(last.error) }
            return "its host name cannot be resolved"
        case let error as IOError: return unsafe String(cString: strerror(error.errnoCode))
        case ChannelError.connectTimeout: return "it does not answer"
        case is SocketAddressError: return "its address cannot be used"
        default: return String(describing: error)
        }
    }
}
