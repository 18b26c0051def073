// SPDX-License-Identifier: Apache-2.0

/// This release of Holdfast.
package enum Release {
    /// The version.
    package static let version = "0.1.0"
}
