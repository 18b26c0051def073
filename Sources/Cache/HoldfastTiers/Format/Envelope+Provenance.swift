// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension Envelope {
    /// What an entry says of the type of its value and of its lifetime.
    ///
    /// It precedes the name of the writer, which earlier versions do not interpret and an encryption authenticates:
    ///
    /// ```
    /// "~" | lifetime: "c", "o" or "q" | shape: 16 hexadecimal digits | " "
    /// ```
    package struct Provenance: Sendable, Hashable {
        /// Who has set the times of an entry.
        package enum Lifetime: UInt8, Sendable {
            /// The options of the cache, so a reader whose cache has a shorter time to live applies that.
            case ofCache = 0x63
            /// A call, a loader or an operator.
            case chosen = 0x6F
            /// Write-behind, until the source has the change.
            case queued = 0x71
        }

        /// The shape of a value whose writer does not know its type.
        package static let unknownShape: UInt64 = 0
        /// The number of bytes.
        static let length = 19

        /// The fingerprint of the type of the value.
        package let shape: UInt64
        package let lifetime: Lifetime

        package init(shape: UInt64, lifetime: Lifetime) {
            self.shape = shape
            self.lifetime = lifetime
        }

        /// Reads the beginning of the name of a writer; `nil` if it has another one.
        init?(atStartOf writer: String.UTF8View) {
            let bytes = Array(writer.prefix(Self.length))
            guard bytes.count == Self.length, bytes.first == UInt8(ascii: "~"), bytes.last == UInt8(ascii: " "),
                let lifetime = Lifetime(rawValue: bytes[1]),
                let shape = UInt64(String(decoding: bytes[2..<Self.length - 1], as: UTF8.self), radix: 16)
            else { return nil }
            self.init(shape: shape, lifetime: lifetime)
        }

        var encoded: [UInt8] {
            var bytes = [UInt8(ascii: "~"), self.lifetime.rawValue]
            bytes += Hex.text(of: self.shape).utf8
            bytes.append(UInt8(ascii: " "))
            return bytes
        }
    }
}
