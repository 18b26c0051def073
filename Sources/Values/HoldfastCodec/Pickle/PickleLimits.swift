// SPDX-License-Identifier: Apache-2.0

/// How much a pickle may ask for before a ``PickleReader`` refuses it.
///
/// A short pickle can describe a huge value, because it can use a list in many places. Therefore the reader limits what
/// the value contains, not only the size of its bytes.
/// With the default limits, reading takes less than 64 MB of memory, whatever the bytes are.
public struct PickleLimits: Hashable, Sendable {
    /// The largest number of bytes.
    public var bytes = 1 << 20

    /// How deep containers can be nested.
    ///
    /// More than some thousand levels need a larger stack than most threads have.
    public var nesting = 128

    /// The largest number of values in the result.
    ///
    /// Keys count, a container that is used twice counts twice with its contents, and text and bytes count one more for
    /// each 64 bytes.
    public var nodes = 300_000

    /// The largest number of values that wait for their container.
    ///
    /// Python writes containers in parts of 1,000 values.
    public var stackDepth = 100_000

    /// The largest number of values that the pickle can remember for later use.
    public var memoEntries = 500_000

    /// Creates the default limits.
    public init() {}
}
