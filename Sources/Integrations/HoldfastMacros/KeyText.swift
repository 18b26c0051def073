// SPDX-License-Identifier: Apache-2.0

#if Macros
public import HoldfastSystem
import HoldfastCore

/// Converts values to text for the keys of cached functions and the names of locks.
///
/// The code that ``Cached(_:in:timeToLive:tags:ignoring:)`` and ``Locked(_:mode:lease:waitingAtMost:label:)`` generate
/// calls these functions. They accept only certain types, because the `description` of other values can differ between
/// two runs or be the same for two values.
@_documentation(visibility: internal)
public enum KeyText {
    /// Returns the text of a key.
    ///
    /// - Parameters:
    ///   - value: The key.
    ///   - separators: ASCII characters to escape as `%XX`. If there are any, percent signs are escaped too.
    /// - Returns: The text.
    public static func of(_ value: some CacheKey, escaping separators: String = "") -> String {
        var text = value.cacheKey
        // A UUID is in upper case, as in an interpolated name of a lock and in the tag of a row.
        if text.utf8.count == 36, let id = self.uuid(in: value), id.cacheKey == text { text = id.uuidString }
        return separators.isEmpty ? text : self.escape(separators, in: text)
    }

    /// Returns the text of an optional key, which is a percent sign for `nil`.
    ///
    /// Any other key has the text that it has where it is not optional. One of only percent signs gets one more.
    ///
    /// - Parameters:
    ///   - value: The key.
    ///   - separators: ASCII characters to escape as `%XX`.
    /// - Returns: The text.
    public static func of(_ value: (some CacheKey)?, escaping separators: String = "") -> String {
        guard let value else { return "%" }
        let text = self.of(value, escaping: separators)
        return !text.isEmpty && text.allSatisfy { $0 == "%" } ? text + "%" : text
    }

    /// Returns the text of a UUID.
    ///
    /// - Parameters:
    ///   - value: The UUID.
    ///   - separators: ASCII characters to escape as `%XX`.
    /// - Returns: The text.
    public static func of(_ value: UUID, escaping separators: String = "") -> String {
        self.of(value.uuidString, escaping: separators)
    }

    /// Returns `true` or `false` as text.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - separators: Not used, because the text contains only letters.
    /// - Returns: The text.
    public static func of(_ value: Bool, escaping separators: String = "") -> String { value ? "true" : "false" }

    /// Rejects values of other types at compile time.
    @available(
        *,
        unavailable,
        message: "a key cannot contain this type: conform it to CacheKey, or use a member such as {id.name}"
    )
    @_disfavoredOverload
    public static func of<Value>(_ value: Value, escaping separators: String = "") -> String { "" }

    /// Returns the UUID that a value is, or has as its raw value.
    private static func uuid(in value: Any) -> UUID? {
        guard let wrapper = value as? any RawRepresentable else { return value as? UUID }
        return self.uuid(in: wrapper.rawValue)
    }

    /// Escapes separators and percent signs as `%XX`.
    private static func escape(_ separators: String, in text: String) -> String {
        let escaped = Array(separators.utf8) + [UInt8(ascii: "%")]
        guard text.utf8.contains(where: escaped.contains) else { return text }
        return PercentEncoding.encode(text) { !escaped.contains($0) }
    }
}
#endif
