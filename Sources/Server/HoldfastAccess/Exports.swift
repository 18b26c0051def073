// SPDX-License-Identifier: Apache-2.0

// The names of locks and the patterns for them, so that one import is enough.
@_exported public import HoldfastCore
