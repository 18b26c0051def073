// SPDX-License-Identifier: Apache-2.0

#if Encryption
/// A secret that no description, mirror or `dump` shows, nor that of a type that contains it.
struct Concealed<Secret: Sendable>: Sendable {
    let secret: Secret

    init(_ secret: Secret) { self.secret = secret }
}

extension Concealed: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    var description: String { "(hidden)" }
    var debugDescription: String { self.description }
    var customMirror: Mirror { Mirror(self, children: []) }
}
#endif
