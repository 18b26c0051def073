// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
@_exported public import HoldfastCache
@_exported public import HoldfastWeb
#endif
