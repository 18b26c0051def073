// SPDX-License-Identifier: Apache-2.0

#if Macros
@_exported public import Holdfast
@_exported public import HoldfastCache
#endif
