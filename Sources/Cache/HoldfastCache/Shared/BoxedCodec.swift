// SPDX-License-Identifier: Apache-2.0

/// The codec and the ``CacheConfiguration/validation`` of a cache, without the type of its values.
struct BoxedCodec: Sendable {
    let id: UInt8
    /// Whether it is an ``InteropCodec``.
    let isInterop: Bool
    /// The fingerprint of the type of the values; see ``ValueShape``.
    let shape: UInt64
    /// Encodes a value.
    let encode: @Sendable (BoxedContent) throws -> [UInt8]
    /// Decodes and validates a value.
    let decode: @Sendable (ArraySlice<UInt8>) throws(ValueRejection) -> BoxedContent

    init<Value: Sendable>(_ codec: some CacheCodec<Value>, validation: (@Sendable (Value) throws -> Void)?) {
        let isOptional = Content<Value>.isOptional
        self.id = codec.id
        self.isInterop = codec is any InteropCodec
        self.shape = ValueShape(of: codec).fingerprint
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
