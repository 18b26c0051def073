// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// A C string: bytes without a NUL, in any encoding.
package struct CText: Sendable, Hashable {
    /// The bytes, without the NUL at the end.
    package let bytes: [UInt8]

    /// Creates a C string from the bytes of a string up to the first NUL.
    package init(_ text: String) { self.bytes = Array(text.utf8.prefix { $0 != 0 }) }

    /// Copies a C string.
    package init(_ text: UnsafePointer<CChar>) {
        self.bytes = Array(UnsafeRawBufferPointer(start: text, count: strlen(text)))
    }

    /// The text before the first equals sign, which is the name of an environment variable.
    package var name: String { String(decoding: self.bytes.prefix { $0 != UInt8(ascii: "=") }, as: UTF8.self) }

    /// The argument that separates the command from the arguments of `holdfast`.
    package static let terminator = CText("--")

    /// The text after the last slash.
    package var lastPathComponent: String {
        let name = self.bytes.split(separator: UInt8(ascii: "/")).last ?? []
        return String(decoding: name, as: UTF8.self)
    }

    /// Whether the bytes are valid UTF-8.
    package var isUTF8: Bool { String(validating: self.bytes, as: UTF8.self) != nil }

    /// The arguments of this process, without the name of the program.
    package static let arguments: [CText] = {
        var arguments: [CText] = []
        for index in 1..<max(1, Int(CommandLine.argc)) {
            if let argument = CommandLine.unsafeArgv[index] { arguments.append(CText(argument)) }
        }
        return arguments
    }()
}
