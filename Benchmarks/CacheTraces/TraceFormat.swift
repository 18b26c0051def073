// SPDX-License-Identifier: Apache-2.0

/// The file format of a trace of cache accesses.
package enum TraceFormat: String, Sendable, CaseIterable {
    /// Text with a decimal key on each line.
    ///
    /// Empty lines and lines with `*` are skipped.
    case lirs
    /// Text with `start count ignored ignored` on each line: `count` consecutive keys from `start`.
    case arc
    /// Big-endian 32-bit keys.
    case b32
    /// Big-endian 64-bit keys.
    case b64
    /// Little-endian 32-bit keys.
    case u32
    /// libCacheSim's `oracleGeneral`: little-endian records of 24 bytes, `u32` time, `u64` key, `u32` size, `i64` next use.
    case oracle
}

/// An error of a trace.
package enum TraceError: Error, Sendable, Hashable {
    /// This line does not match the format.
    ///
    /// Lines are counted from 1.
    case malformedLine(Int)
    /// The trace ends within a record, after this number of bytes.
    case truncated(Int)
    /// The file cannot be read; with the error number of the system.
    case unreadable(Int32)
    /// The source of the bytes failed.
    case source(String)
}
