// SPDX-License-Identifier: Apache-2.0

import CHiredisReader

/// The version of hiredis, which this build uses to parse replies.
package enum HiredisVersion {
    /// The version, such as `0.14.1`.
    package static var text: String { unsafe String(cString: holdfast_reader_version()) }
}
