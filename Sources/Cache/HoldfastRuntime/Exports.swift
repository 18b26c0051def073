// SPDX-License-Identifier: Apache-2.0

// The two services that a HoldfastService runs, so that one import is enough.
@_exported public import Holdfast
@_exported public import HoldfastCache
