// SPDX-License-Identifier: Apache-2.0

// The types that tiers are described with, so that one import is enough.
@_exported public import HoldfastCore
