// SPDX-License-Identifier: Apache-2.0

#if Vapor
/// A value on its way to or from an event loop, which the protocols of Fluent and Vapor do not require to be `Sendable`.
///
/// Each is handed over once, and its sender does not use it afterwards.
struct Transfer<Value>: @unchecked Sendable {
    let value: Value

    init(_ value: Value) { self.value = value }
}
#endif
