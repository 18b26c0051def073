// SPDX-License-Identifier: Apache-2.0

// The files of this module and its tests use `TLSSettings` and the connection.
@_exported public import HoldfastConnection
