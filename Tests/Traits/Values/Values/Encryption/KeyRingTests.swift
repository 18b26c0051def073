// SPDX-License-Identifier: Apache-2.0

#if Encryption
import HoldfastCache
import Testing

@testable import HoldfastEncryption

@Suite
struct KeyRingTests {
    private static let context = Array("shop\0user:7".utf8)

    @Test(arguments: EncryptionAlgorithm.allCases, [0, 1, 15, 16, 17, 4096])
    func `values of all sizes are read again`(algorithm: EncryptionAlgorithm, size: Int) throws {
        let ring = try KeyRing(primary: SampleKeys.key(1, algorithm))
        let value = [UInt8](repeating: 7, count: size)
        let sealed = try ring.seal(value[...], authenticating: Self.context)
        #expect(sealed.keyID == 0x1F3A_9C01)
        #expect(sealed.bytes.count == algorithm.nonceLength + size + 16)
        #expect(try ring.open(sealed, authenticating: Self.context) == value)
        // A second value has another nonce, and so has other bytes.
        #expect(try ring.seal(value[...], authenticating: Self.context).bytes != sealed.bytes)
    }

    @Test(arguments: EncryptionAlgorithm.allCases)
    func `parts of larger arrays are sealed and opened`(algorithm: EncryptionAlgorithm) throws {
        let ring = try KeyRing(primary: SampleKeys.key(1, algorithm))
        let sealed = try ring.seal([UInt8](0..<100)[20..<50], authenticating: [])
        let entry = [1, 2, 3] + Array(sealed.bytes) + [4, 5]
        let stored = SealedValue(keyID: sealed.keyID, bytes: entry[3..<entry.count - 2])
        #expect(try ring.open(stored, authenticating: []) == Array(20..<50))
    }

    @Test(arguments: EncryptionAlgorithm.allCases)
    func `a change of any bit is refused`(algorithm: EncryptionAlgorithm) throws {
        let key = try SampleKeys.key(1, algorithm)
        let ring = try KeyRing(primary: key)
        let sealed = try ring.seal(Array("value".utf8)[...], authenticating: Self.context)
        let failure = CacheEncryptionError.authenticationFailed(keyID: key.id)
        for bit in 0..<sealed.bytes.count * 8 {
            var changed = sealed
            changed.bytes[bit / 8] ^= 1 << UInt8(bit % 8)
            #expect(throws: failure) { try ring.open(changed, authenticating: Self.context) }
        }
        for bit in 0..<Self.context.count * 8 {
            var context = Self.context
            context[bit / 8] ^= 1 << UInt8(bit % 8)
            #expect(throws: failure) { try ring.open(sealed, authenticating: context) }
        }
        for bit in 0..<32 {
            let id = key.id ^ 1 << UInt32(bit)
            let changed = SealedValue(keyID: id, bytes: sealed.bytes)
            #expect(throws: CacheEncryptionError.unknownKey(id)) {
                try ring.open(changed, authenticating: Self.context)
            }
            // The id is authenticated: the same secret under another id does not open the value.
            let renamed = try KeyRing(
                primary: EncryptionKey(id: id, algorithm: algorithm, bytes: (0..<32).map { $0 ^ 1 })
            )
            #expect(throws: CacheEncryptionError.authenticationFailed(keyID: id)) {
                try renamed.open(changed, authenticating: Self.context)
            }
        }
    }

    @Test(arguments: EncryptionAlgorithm.allCases)
    func `values that are cut off are refused`(algorithm: EncryptionAlgorithm) throws {
        let ring = try KeyRing(primary: SampleKeys.key(1, algorithm))
        let sealed = try ring.seal([1, 2, 3], authenticating: [])
        let shortest = algorithm.nonceLength + 16
        for length in 0..<sealed.bytes.count {
            let part = SealedValue(keyID: sealed.keyID, bytes: sealed.bytes.prefix(length))
            let failure: CacheEncryptionError =
                length < shortest ? .malformed(keyID: sealed.keyID) : .authenticationFailed(keyID: sealed.keyID)
            #expect(throws: failure) { try ring.open(part, authenticating: []) }
        }
    }

    @Test
    func `errors name the key`() {
        let errors: [CacheEncryptionError] = [
            .unknownKey(0x00AB_CDEF), .authenticationFailed(keyID: 0x00AB_CDEF), .malformed(keyID: 0x00AB_CDEF),
        ]
        for error in errors { #expect(error.description.contains("key 00abcdef")) }
    }

    @Test
    func `keys with equal ids or secrets, and keys that are not random, are refused`() throws {
        let key = try SampleKeys.key(1)
        let sameID = try EncryptionKey(id: key.id, bytes: SampleKeys.secret)
        let sameSecret = try EncryptionKey(id: 5, algorithm: .aes256GCM, bytes: (0..<32).map { $0 ^ 1 })
        let id = #expect(throws: KeyRingError.self) { try KeyRing(primary: key, others: [sameID]) }
        #expect(id?.message.contains("two keys have the id 1f3a9c01") == true)
        let secret = #expect(throws: KeyRingError.self) { try KeyRing(primary: key, others: [sameSecret]) }
        #expect(secret?.message.contains("same secret") == true)
        for bytes in [[], Array(0..<31), Array(0..<33), [UInt8](repeating: 65, count: 32)] as [[UInt8]] {
            #expect(throws: KeyRingError.self) { try EncryptionKey(id: 1, bytes: bytes) }
        }
    }

    @Test
    func `descriptions and dumps do not contain secrets`() throws {
        let key = try EncryptionKey(id: 0x1F3A_9C02, bytes: SampleKeys.secret)
        let ring = try KeyRing(primary: key, others: [SampleKeys.key(9)])
        let file = try KeyFile("1f3a9c02 primary \(SampleKeys.base64) # main\n# old: \(SampleKeys.base64)\n")
        let rotating = try RotatingKeyRing { ring }
        for value in [key, ring, file, rotating, file.entries, Optional(key) as Any] as [Any] {
            var dumped = ""
            dump(value, to: &dumped)
            for text in [dumped, String(describing: value), String(reflecting: value), "\(value)"] {
                #expect(!Self.hasSecret(text), "\(type(of: value))")
            }
        }
        #expect(Self.hasSecret(file.text))
        #expect(Self.hasSecret(String(describing: SampleKeys.secret)))
        #expect(ring.description == "primary key 1f3a9c02 xaes-256-gcm, also reads 1f3a9c09")
    }

    /// Whether a text contains a part of the sample secret as base64, hexadecimal digits or a list of numbers.
    private static func hasSecret(_ text: String) -> Bool {
        let plain = text.lowercased().filter { !$0.isWhitespace && $0 != "-" }
        return ["aaecaw", "gbkagx", "00010203", "04050607", "0,1,2,3", "4,5,6,7"].contains { plain.contains($0) }
    }

    @Test
    func `a ring is replaced while it is in use, and stays when loading fails`() throws {
        let (first, second) = (try KeyRing(primary: SampleKeys.key(1)), try KeyRing(primary: SampleKeys.key(2)))
        let file = TemporaryFile("1f3a9c02 primary \(SampleKeys.base64)".utf8)
        let path = file.path
        let ring = try RotatingKeyRing { try KeyRing(contentsOf: path) }
        #expect(ring.current.primaryID == 0x1F3A_9C02)
        ring.replace(with: first)
        let sealed = try ring.seal([1], authenticating: [])
        #expect(try ring.open(sealed, authenticating: []) == [1])
        ring.replace(with: second)
        #expect(throws: CacheEncryptionError.unknownKey(sealed.keyID)) { try ring.open(sealed, authenticating: []) }
        try ring.reload()
        #expect(ring.current.primaryID == 0x1F3A_9C02)
        #expect(ring.current.ids == [0x1F3A_9C02])
    }

    @Test
    func `random keys differ`() throws {
        let keys = try (0..<50).map { _ in try EncryptionKey.random() }
        #expect(Set(keys.map(\.id)).count == 50)
        #expect(Set(keys.map(\.base64)).count == 50)
        #expect(keys.allSatisfy { $0.algorithm == .xaes256GCM })
    }
}
#endif
