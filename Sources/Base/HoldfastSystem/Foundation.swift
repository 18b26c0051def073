// SPDX-License-Identifier: Apache-2.0

// The only import of Foundation's essentials, which macOS has only as a part of all of Foundation.
#if canImport(FoundationEssentials)
@_exported public import FoundationEssentials
#else
@_exported public import Foundation
#endif
