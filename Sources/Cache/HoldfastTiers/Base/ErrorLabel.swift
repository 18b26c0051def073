// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The type and code of an error.
///
/// Its message may contain a value or a credential.
package enum ErrorLabel {
    /// The type of an error, and the code of an error of this library: `CacheError(deadline)`.
    package static func of(_ error: any Error) -> String {
        switch error {
        case let error as CacheError: "CacheError(\(error.code))"
        case let error as LockError: "LockError(\(error.code))"
        default: String(describing: type(of: error))
        }
    }
}
