// SPDX-License-Identifier: Apache-2.0

/// `Optional`, whatever it wraps.
package protocol AnyOptional {
    /// Whether a value of this very type is not `nil`.
    static func isPresent<Value>(_ value: Value) -> Bool
}

extension Optional: AnyOptional {
    package static func isPresent<Value>(_ value: Value) -> Bool { unsafeBitCast(value, to: Self.self) != nil }
}

/// Whether a value is an optional that is not `nil`.
package func isPresentOptional<Value>(_ value: Value) -> Bool {
    (Value.self as? any AnyOptional.Type)?.isPresent(value) ?? false
}
