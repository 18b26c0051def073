// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The entropy of the operating system, for the files of this module that do not import `HoldfastSystem`.
enum SystemEntropy {
    static func words(_ count: Int) -> [UInt64]? { HoldfastSystem.SystemEntropy.words(count) }
}
