// SPDX-License-Identifier: Apache-2.0

/// Unicode forms of strings that are equal in Swift and differ in their bytes, such as `é` as one scalar or two.
///
/// A shared tier compares bytes, so equal strings need a common form: normalization form C, which most strings have
/// already.
package enum UnicodeNormalization {
    /// The first byte of U+0300.
    ///
    /// Strings with lower bytes only are in form C.
    private static let combining: UInt8 = 0xCC

    /// The common form of a string.
    package static func nfc(_ text: String) -> String {
        guard text.utf8.contains(where: { $0 >= Self.combining }) else { return text }
        // Only the whole of Foundation has a documented call. This one is in the standard library's stable interface, and
        // gives the bytes by which Swift compares strings.
        return String(decoding: text._nfcCodeUnits, as: UTF8.self)
    }

    /// The common form of a string, and the string itself if it has another form.
    package static func forms(_ text: String) -> [String] {
        let common = Self.nfc(text)
        return common.utf8.elementsEqual(text.utf8) ? [text] : [common, text]
    }
}

extension CacheKey {
    /// Returns ``name`` as a function, for code that knows this very type only as a parameter.
    package static func naming<Key>(_ type: Key.Type) -> @Sendable (Key) -> String {
        { unsafeBitCast($0, to: Self.self).name }
    }

    /// The name of the key in caches.
    ///
    /// Equal keys have one name, whatever the Unicode form of their strings.
    ///
    /// A type may distinguish strings that are equal in Swift, such as file names by their bytes. Its keys keep their
    /// own strings.
    package var name: String {
        let text = self.cacheKey
        let common = UnicodeNormalization.nfc(text)
        guard !common.utf8.elementsEqual(text.utf8), let key = Self(cacheKey: common), key == self
        else { return text }
        return common
    }
}
