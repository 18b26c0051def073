// SPDX-License-Identifier: Apache-2.0

public import HoldfastTiers

/// A codec that stores values as pickles of plain data, which Python programs read with `pickle.loads`.
///
/// Reading a pickle never runs code: everything that is no plain data is refused.
public struct PickleCacheCodec<Value: Codable & Sendable>: CacheCodec {
    /// 5.
    public let id: UInt8 = 5
    /// How values are encoded.
    public var encoder = PickleEncoder()
    /// How values are decoded.
    public var decoder = PickleDecoder()

    /// Creates a codec that reads everything that fits into a shared tier.
    public init() { self.decoder.reader.limits.bytes = CacheLimits.largestValue }

    /// Encodes a value.
    ///
    /// - Parameter value: The value.
    /// - Returns: The pickle.
    /// - Throws: `EncodingError`.
    public func encode(_ value: Value) throws -> [UInt8] {
        let (bytes, hidesNil) = try self.withNilProperties {
            let (python, hidesNil) = try self.encoder.convert(value, for: .pickle)
            return (try self.decoder.readablePickle(of: python, version: self.encoder.version), hidesNil)
        }
        if hidesNil { try self.verify(bytes, isEncodingOf: value) }
        return bytes
    }

    /// Decodes a value.
    ///
    /// - Parameter bytes: The pickle.
    /// - Returns: The value.
    /// - Throws: `DecodingError`.
    public func decode(_ bytes: ArraySlice<UInt8>) throws -> Value {
        try self.decoder.fitted(toSize: bytes.count).decode(Value.self, from: bytes)
    }
}

extension PickleDecoder {
    /// Whether the program has left the limits alone, other than that of the size.
    private var hasDefaultCounts: Bool {
        var limits = PickleLimits()
        limits.bytes = self.reader.limits.bytes
        return limits == self.reader.limits
    }

    /// A decoder whose default limits allow one value for each byte, so that they follow `maximumSharedValue`.
    package func fitted(toSize size: Int) -> Self {
        guard size > self.reader.limits.stackDepth, self.hasDefaultCounts else { return self }
        var decoder = self
        decoder.reader.limits.stackDepth = size
        decoder.reader.limits.nodes = max(size, self.reader.limits.nodes)
        decoder.reader.limits.memoEntries = max(size, self.reader.limits.memoEntries)
        return decoder
    }

    /// Writes a pickle that is within the limits of ``fitted(toSize:)``.
    ///
    /// - Throws: `EncodingError`.
    package func readablePickle(of value: PythonValue, version: PickleProtocol) throws -> [UInt8] {
        do throws(PickleError) {
            let bytes = try PickleWriter(version: version).write(value)
            if !self.hasDefaultCounts || bytes.count > self.reader.limits.bytes { _ = try self.reader.read(bytes) }
            return bytes
        } catch {
            throw EncodingError.invalidValue(
                PythonValue.self,
                .init(codingPath: [], debugDescription: error.message, underlyingError: error)
            )
        }
    }
}
