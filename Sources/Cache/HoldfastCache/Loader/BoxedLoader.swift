// SPDX-License-Identifier: Apache-2.0

/// A loader without the types of its keys and values; see ``BoxedKey``.
@usableFromInline
enum BoxedLoader: Sendable {
    /// Loads ``RunningLoader/key``, and throws ``NotFound`` if it has no value.
    case one(@Sendable (RunningLoader) async throws -> BoxedContent)
    /// Loads ``RunningLoader/keys``, and returns their contents in the same order.
    case batch(@Sendable (RunningLoader) async throws -> [BoxedContent])

    @usableFromInline
    var takesOneKey: Bool { if case .one = self { true } else { false } }
}
