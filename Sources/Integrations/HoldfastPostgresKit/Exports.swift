// SPDX-License-Identifier: Apache-2.0

// Locks and caches, so that one import is enough.
@_exported public import Holdfast
@_exported public import HoldfastCache
@_exported public import HoldfastRuntime
