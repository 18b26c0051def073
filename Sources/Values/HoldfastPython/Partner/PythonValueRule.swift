// SPDX-License-Identifier: Apache-2.0

public import HoldfastCodec
public import HoldfastCompression
import HoldfastTiers

/// What the values of a partner look like on the server.
public struct PythonValueRule: Sendable {
    /// The encoding of values.
    public enum Format: Sendable, Hashable {
        /// Pickles, written with this version of the format and read in all.
        case pickle(PickleProtocol)
        /// JSON, with strings for dates, durations, decimals and UUIDs, as Django writes them.
        case json
        /// MessagePack.
        case messagePack
    }

    /// What surrounds an encoded value.
    public enum Frame: Sendable, Hashable {
        /// Nothing.
        case none
        /// The metadata of dogpile.cache, with the time of the write.
        case dogpile
        /// The signature of cashews.
        case signed(PythonSignature)
    }

    /// The encoding.
    public var format: Format
    /// How integers are stored as decimal text; `nil` if they are encoded like other values.
    public var integers: PythonIntegerText?
    /// What stands before each pickle, such as the `!` of cachelib.
    ///
    /// A value without it is read as `bytes`.
    public var pickleMark = ""
    /// What stands before `bytes` that are stored without a pickle, such as the `bytes:` of cashews; empty if they are
    /// pickled.
    public var bytesMark = ""
    /// The compression; `nil` for none.
    ///
    /// Values that do not become smaller are stored as they are, and read in both forms.
    public var compression: (any SelfContainedCompression)?
    /// What surrounds the value, or its compressed form.
    public var frame = Frame.none
    /// Reads pickles: its reader has the limits and further Python types, such as data classes.
    ///
    /// Its offset for times without a time zone also holds for JSON.
    public var decoder = PickleDecoder()

    /// Creates a rule without compression and frame.
    ///
    /// - Parameters:
    ///   - format: The encoding.
    ///   - integers: How integers are stored as decimal text; `nil` if they are encoded like other values.
    public init(_ format: Format, integers: PythonIntegerText? = nil) {
        self.format = format
        self.integers = integers
        self.decoder.reader.limits.bytes = CacheLimits.largestValue
    }
}
