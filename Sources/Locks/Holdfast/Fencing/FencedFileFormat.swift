// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// The format of a fenced file: the line `holdfast-fenced 1 TOKEN LENGTH`, followed by the value.
enum FencedFileFormat {
    /// The largest length of the first line in bytes: the words and two 64-bit numbers.
    static let maximumHeader = 80
    private static let magic = "holdfast-fenced 1"
    /// The length in a file that has a token but no value.
    ///
    /// Version 0.1.0 reads it as zero, so it sees an empty value and obeys the token.
    private static let noValue = "-0"

    static func bytes(of fenced: Fenced<Data?>) -> Data {
        let length = fenced.value.map { String($0.count) } ?? Self.noValue
        return Data("\(Self.magic) \(fenced.token) \(length)\n".utf8) + (fenced.value ?? Data())
    }

    /// Parses the content of a file; returns `nil` for any other format, such as a truncated file.
    static func fenced(_ bytes: [UInt8]) -> Fenced<Data?>? {
        guard let end = bytes.prefix(Self.maximumHeader).firstIndex(of: UInt8(ascii: "\n")) else { return nil }
        let words = String(decoding: bytes[..<end], as: UTF8.self).split(
            separator: " ",
            omittingEmptySubsequences: false
        )
        guard words.count == 4, words.prefix(2).joined(separator: " ") == Self.magic, let token = UInt64(words[2]),
            let length = Int(words[3])
        else { return nil }
        let value = bytes[bytes.index(after: end)...]
        guard value.count == length else { return nil }
        return Fenced(value: words[3] == Self.noValue ? nil : Data(value), token: FencingToken(rawValue: token))
    }
}
