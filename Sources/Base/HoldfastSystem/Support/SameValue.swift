// SPDX-License-Identifier: Apache-2.0

/// A value as another type if both are the same type, which the compiler finds out where it specialises the caller.
@inlinable @inline(__always)
package func sameValue<Value, Other>(_ value: Value, as type: Other.Type) -> Other? {
    Value.self == Other.self ? unsafeBitCast(value, to: Other.self) : nil
}
