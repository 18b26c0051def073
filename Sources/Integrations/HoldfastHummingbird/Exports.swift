// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
@_exported public import Holdfast
@_exported public import HoldfastCache
@_exported public import HoldfastRuntime
@_exported public import HoldfastWeb
#endif
