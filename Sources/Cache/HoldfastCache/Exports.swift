// SPDX-License-Identifier: Apache-2.0

// The types that caches are described with, so that one import is enough.
@_exported public import HoldfastCore
@_exported public import HoldfastEviction
@_exported public import HoldfastTiers
