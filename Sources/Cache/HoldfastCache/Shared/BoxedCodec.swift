// SPDX-License-Identifier: Apache-2.0

/// The codec and the ``CacheConfiguration/validation`` of a cache, without the type of its values.
struct BoxedCodec: Sendable {
    let id: UInt8
    /// Whether it is an ``InteropCodec``.
    let isInterop: Bool
    /// Encodes a value.
    let encode: @Sendable (BoxedContent) throws -> [UInt8]
    /// Decodes and validates a value.
    let decode: @Sendable (ArraySlice<UInt8>) throws(ValueRejection) -> BoxedContent

    init<Value: Sendable>(_ codec: some CacheCodec<Value>, validation: (@Sendable (Value) throws -> Void)?) {
        let isOptional = Content<Value>.isOptional
        (self.id, self.isInterop) = (codec.id, codec is any InteropCodec)
        self.encode = { try codec.encode($0.get(as: Value.self)) }
        self.decode = { bytes throws(ValueRejection) in
            let value: Value
            do { value = try codec.decode(bytes) } catch {
                throw error is any FailedValueCheck ? .invalid : .undecodable
            }
            do { try validation?(value) } catch { throw .invalid }
            return BoxedContent(value, isOptional: isOptional)
        }
    }
}
