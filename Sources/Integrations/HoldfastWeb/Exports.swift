// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
@_exported public import HTTPTypes
#endif
