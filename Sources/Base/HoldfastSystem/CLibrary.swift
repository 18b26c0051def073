// SPDX-License-Identifier: Apache-2.0

// The only import of the C library. Other modules import `HoldfastSystem`, and do not export it.
#if canImport(Darwin)
@_exported public import Darwin
#elseif canImport(Glibc)
@_exported public import Glibc
#elseif canImport(Musl)
@_exported public import Musl
#else
#error("Holdfast needs the C library of Linux or macOS")
#endif
