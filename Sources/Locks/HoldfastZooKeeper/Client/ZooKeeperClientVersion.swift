// SPDX-License-Identifier: Apache-2.0

import CZooKeeper
import HoldfastCore

/// The client library with which this build was compiled.
package enum ZooKeeperClientVersion {
    /// The versions whose handle begins as `CZooKeeper/shim.h` expects.
    private static let known = ["3.7.", "3.8.", "3.9."]

    /// The version as text, such as `3.8.0`.
    package static var text: String { ZOO_VERSION }

    /// Refuses a version whose private parts may differ from the known ones.
    static func check(_ version: String = Self.text) throws(LockError) {
        guard Self.known.contains(where: version.hasPrefix) else {
            throw LockError(
                .unsupported,
                "this program was built with libzookeeper \(version), and Holdfast knows only 3.7 to 3.9; "
                    + "build it with one of those, or with a newer Holdfast"
            )
        }
    }
}
