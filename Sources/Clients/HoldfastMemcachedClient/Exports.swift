// SPDX-License-Identifier: Apache-2.0

// Exports `TLSSettings`.
@_exported public import HoldfastConnection
