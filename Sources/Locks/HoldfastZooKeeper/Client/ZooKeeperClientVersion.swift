// SPDX-License-Identifier: Apache-2.0

import CZooKeeper

/// The client library with which this build was compiled.
package enum ZooKeeperClientVersion {
    /// The version as text, such as `3.8.0`.
    package static var text: String { ZOO_VERSION }
}
