// SPDX-License-Identifier: Apache-2.0

/// This release of Holdfast.
package enum Release {
    /// The version of the programs, their manual pages and package, the metrics, and the tag that `make release` makes.
    package static let version = "0.8.0"
}
