// SPDX-License-Identifier: Apache-2.0

package import HoldfastTiers
import Synchronization

/// Decides whether the properties that are `nil` become `None` in the value that is being encoded.
package final class NilProperties: Sendable {
    @TaskLocal fileprivate static var current: NilProperties?

    fileprivate let occur = Atomic(false)
    private let areWritten: Bool

    fileprivate init(areWritten: Bool) { self.areWritten = areWritten }

    /// Returns whether to write such a property.
    package static func writeOne() -> Bool {
        self.current?.occur.store(true, ordering: .relaxed)
        return self.current?.areWritten ?? true
    }
}

extension CacheCodec {
    /// Encodes a value with `None` for the properties that are `nil`, or without them if its type cannot read that.
    ///
    /// Such a type has an `init(from:)` that expects a value under each key that is present.
    package func withNilProperties(_ encode: () throws -> (bytes: [UInt8], hidesNil: Bool)) throws -> (
        bytes: [UInt8], hidesNil: Bool
    ) {
        let properties = NilProperties(areWritten: true)
        let result = try NilProperties.$current.withValue(properties, operation: encode)
        guard properties.occur.load(ordering: .relaxed), (try? self.decode(result.bytes[...])) == nil else {
            return result
        }
        return try NilProperties.$current.withValue(NilProperties(areWritten: false), operation: encode)
    }
}
