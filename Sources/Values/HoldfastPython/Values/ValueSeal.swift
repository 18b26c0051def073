// SPDX-License-Identifier: Apache-2.0

import HoldfastCodec
import HoldfastCompression
import HoldfastSystem
import HoldfastTiers

/// The compression and the frame of values: what lies between the codec and the server.
struct ValueSeal: Sendable {
    /// What the server stores.
    struct Closed: Sendable, Hashable {
        var bytes: [UInt8]
        /// Whether the server puts the metadata of dogpile.cache before it, which contain the time.
        var isDated = false
    }

    /// A value without compression and frame.
    struct Opened: Sendable, Hashable {
        var bytes: ArraySlice<UInt8>
        /// When it was written, in seconds since 1970, if the partner stores that.
        var writtenAt: Double?
    }

    /// Smaller values hardly become smaller.
    private static let smallestCompressed = 256
    /// The version of dogpile.cache's metadata.
    private static let dogpileVersion = 2

    let rule: PythonValueRule

    /// Makes what the server stores.
    ///
    /// - Parameters:
    ///   - value: What the codec made.
    ///   - key: The key on the server.
    /// - Returns: The bytes.
    func close(_ value: ArraySlice<UInt8>, key: String) -> Closed {
        // Python's libraries look for integers before they look for anything else.
        if self.rule.integers?.integer(in: value) != nil { return Closed(bytes: Array(value)) }
        var bytes = value
        if let compression = self.rule.compression, value.count >= Self.smallestCompressed,
            let compressed = try? compression.compress(value), compressed.count < value.count
        {
            bytes = compressed[...]
        }
        switch self.rule.frame {
        case .none: return Closed(bytes: Array(bytes))
        case .dogpile: return Closed(bytes: Array(bytes), isDated: true)
        case .signed(let signature): return Closed(bytes: signature.sign(bytes, key: key))
        }
    }

    /// Reads what the server stores.
    ///
    /// - Parameters:
    ///   - stored: The bytes.
    ///   - key: The key on the server.
    ///   - limit: The largest decompressed value.
    /// - Returns: The value; `nil` if the frame is missing, damaged or has a wrong signature.
    func open(_ stored: ArraySlice<UInt8>, key: String, limit: Int) -> Opened? {
        if self.rule.integers?.integer(in: stored) != nil { return Opened(bytes: stored) }
        var opened = Opened(bytes: stored)
        switch self.rule.frame {
        case .none: break
        case .dogpile:
            guard let end = stored.firstIndex(of: UInt8(ascii: "|")),
                let metadata = try? JSONDecoder().decode(Metadata.self, from: Data(stored[..<end])),
                metadata.v == Self.dogpileVersion
            else { return nil }
            opened = Opened(bytes: stored[(end + 1)...], writtenAt: metadata.ct)
        case .signed(let signature):
            guard let value = signature.open(stored, key: key) else { return nil }
            opened.bytes = value
        }
        // Partners store small values as they are, and so does this library.
        if let value = try? self.rule.compression?.decompress(opened.bytes, limit: limit) { opened.bytes = value[...] }
        return opened
    }

    /// The metadata of dogpile.cache.
    private struct Metadata: Decodable {
        /// The time of the write in seconds since 1970.
        let ct: Double
        /// The version.
        let v: Int
    }
}

extension PythonIntegerText {
    /// CPython reads no longer strings as integers.
    private static var longestText: Int { 4400 }

    /// The integer that bytes stand for, found out quickly for other values.
    func integer(in bytes: ArraySlice<UInt8>) -> PythonValue? {
        // Digits, signs and white space are below the first letters, and pickles begin with 0x80.
        guard bytes.count <= Self.longestText, let first = bytes.first, first <= UInt8(ascii: "9") else { return nil }
        return self.decode(bytes)
    }
}
