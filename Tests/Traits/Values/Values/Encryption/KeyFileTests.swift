// SPDX-License-Identifier: Apache-2.0

#if Encryption
import HoldfastCache
import HoldfastSystem
import Testing

@testable import HoldfastEncryption

@Suite
struct KeyFileTests {
    private static let secret = SampleKeys.base64
    private static let line = "1f3a9c02 xaes-256-gcm primary \(Self.secret)"

    /// Whether a text has the sample key, by its id and by opening a value.
    private static func check(_ ring: KeyRing, _ algorithm: EncryptionAlgorithm = .xaes256GCM) throws {
        let expected = try KeyRing(
            primary: EncryptionKey(id: 0x1F3A_9C02, algorithm: algorithm, bytes: SampleKeys.secret)
        )
        #expect(try expected.open(ring.seal([1, 2], authenticating: [3]), authenticating: [3]) == [1, 2])
    }

    @Test(arguments: [
        Self.line, "\(Self.line)\n", "\u{FEFF}\(Self.line)\r\n", "\(Self.line)\r", "\n\n  \(Self.line)  \n\n",
        "# the keys\n\(Self.line) # main\n", "\u{FEFF}# the keys\r\n\(Self.line)# main\r\n", "\"\(Self.line)\"\n",
        "1f3a9c02\t'xaes-256-gcm'\tprimary \u{201C}\(Self.secret)\u{201D}",
        "1f3a9c02\u{A0}primary\u{A0}\(Self.secret)\u{200B}",
        "1F3A9C02 XAES-256-GCM Primary \(Self.secret)", "0x1f3a9c02 primary XAES256GCM \(Self.secret)",
        "1f3a9c02 primary 2026-03-01T09:00:00Z \(Self.secret)", "1f3a9c02 primary 2026-03-01 \(Self.secret)",
        "1f3a9c02 primary 2026-03-01T10:00:00+01:00 \(Self.secret)",
        "1f3a9c02 primary \(Self.secret.dropLast())", "1f3a9c02 \(Self.secret) primary",
        "1f3a9c02 primary 000102030405060708090a0b0c0d0e0f101112131415161718191A1B1C1D1E1F",
    ])
    func `files are read as people save them`(text: String) throws {
        let file = TemporaryFile(text.utf8)
        try Self.check(KeyRing(contentsOf: file.path))
    }

    @Test
    func `both alphabets of base64 are read`() throws {
        let bytes = [UInt8](repeating: 0xFB, count: 31) + [0xFF]
        let standard = "+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/8="
        let urlSafe = standard.replacing("+", with: "-").replacing("/", with: "_").dropLast()
        let key = try EncryptionKey(id: 1, bytes: bytes)
        for text in [standard, String(urlSafe)] {
            let entry = try #require(try KeyFile("00000001 \(text)").entries.first)
            #expect(entry.key.hasSecret(of: key))
        }
    }

    @Test
    func `UTF-16 is read with a byte order mark`() throws {
        let units = Array("\u{FEFF}# Schlüssel\r\n\(Self.line)\r\n".utf16)
        for bytes in [
            units.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }, units.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] },
        ] {
            let file = TemporaryFile(bytes)
            try Self.check(KeyRing(contentsOf: file.path))
        }
    }

    @Test(arguments: EncryptionAlgorithm.allCases)
    func `each algorithm is read by its name`(algorithm: EncryptionAlgorithm) throws {
        try Self.check(KeyRing(KeyFile("1f3a9c02 \(algorithm.rawValue) primary \(Self.secret)")), algorithm)
    }

    @Test(
        arguments: [
            ("\n\(Self.secret)", 2, "8 hexadecimal digits"),
            ("1f3a9c0 primary \(Self.secret)", 1, "8 hexadecimal digits"),
            ("1f3a9c02 primary", 1, "the secret is missing"),
            ("1f3a9c02 primary AAECAwQFBgcICQoLDA0ODw==", 1, "has 16 bytes instead of 32"),
            ("1f3a9c02 primary \(Self.secret.dropLast(6))", 1, "instead of 32"),
            ("1f3a9c02 primary AAECAwQFBgcICQoLDA0O*/8ODxAREhMUFRYXGBkaGxw", 1, "word 3 is not a secret in base64"),
            ("1f3a9c02 primary AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", 1, "placeholder"),
            ("# a\r\n\r\n1f3a9c02 xaes-256-gmc primary \(Self.secret)", 3, "word 2 is no algorithm (xaes-256-gcm,"),
            ("1f3a9c02 primary \(Self.secret) main", 1, "word 4 is no algorithm"),
            ("1f3a9c02 primary \(Self.secret.prefix(20)) \(Self.secret.dropFirst(20))", 1, "word 3 is no"),
            ("\(Self.line)\n1f3a9c03 \(Self.secret)", 2, "the same secret"),
            ("\(Self.line)\n1f3a9c02 AQECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", 2, "two keys have the id 1f3a9c02"),
            (
                "\(Self.line)\n1f3a9c03 primary AQECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", 2,
                "line 1 has a primary key too"
            ),
            ("1f3a9c02 \(Self.secret)", nil, "write the word primary"),
            ("# nothing\n", nil, "there are no keys"),
            ("", nil, "there are no keys"),
        ] as [(String, Int?, String)]
    )
    func `malformed files are refused with line, cause and step`(text: String, line: Int?, cause: String) throws {
        let file = TemporaryFile(text.utf8)
        let error = try #require(throws: KeyRingError.self) { try KeyRing(contentsOf: file.path) }
        #expect(error.source == file.path)
        #expect(error.line == line)
        #expect(error.message.contains(cause), "\(error)")
        #expect(error.description.hasPrefix(file.path + (line.map { ": line \($0): " } ?? ": ")))
        // The step follows the cause, and no part of a secret is quoted.
        #expect(error.message.contains("; "))
        #expect(!error.description.contains("AAEC") && !error.description.contains("AwQF"))
    }

    @Test
    func `other encodings are refused with the cause`() throws {
        let file = TemporaryFile(Array("\(Self.line)\n# Schl".utf8) + [0xFC] + Array("ssel\n".utf8))
        let error = #expect(throws: KeyRingError.self) { try KeyRing(contentsOf: file.path) }
        #expect(error?.message.contains("UTF-8") == true)
    }

    @Test(arguments: [0o640, 0o604, 0o644, 0o660, 0o666] as [mode_t])
    func `a file that others can read is refused with the command that corrects it`(mode: mode_t) {
        let file = TemporaryFile(Self.line.utf8, name: "it's mine", mode: mode)
        let error = #expect(throws: KeyRingError.self) { try KeyRing(contentsOf: file.path) }
        #expect(error?.message.contains("chmod 600 '") == true)
        #expect(error?.message.hasSuffix("it'\\''s mine'") == true)
    }

    @Test
    func `a mounted secret of another user is read unless others can write to it`() {
        var status = stat()
        (status.st_uid, status.st_mode) = (0, S_IFREG | 0o444)
        #expect(KeyFile.problem(with: status, of: "/run/secrets/keys", user: 1000) == nil)
        status.st_mode = S_IFREG | 0o446
        #expect(KeyFile.problem(with: status, of: "/run/secrets/keys", user: 1000)?.contains("install -m 600") == true)
    }

    @Test
    func `missing files, directories, pipes and large files are refused`() throws {
        let file = TemporaryFile(Self.line.utf8)
        let pipe = file.path + ".pipe"
        #expect(mkfifo(pipe, 0o600) == 0)
        defer { unlink(pipe) }
        for (path, cause) in [
            (file.path + ".missing", "no such file"), ("/tmp", "not a regular file"), (pipe, "not a regular file"),
        ] {
            let error = #expect(throws: KeyRingError.self) { try KeyRing(contentsOf: path) }
            #expect(error?.message.contains(cause) == true, "\(String(describing: error))")
        }
        let comment = { (length: Int) in
            "\(Self.line)\n" + String(repeating: "#", count: length - Self.line.utf8.count - 1)
        }
        let largest = TemporaryFile(comment(KeyFile.maximumLength).utf8)
        try Self.check(KeyRing(contentsOf: largest.path))
        let large = TemporaryFile(comment(KeyFile.maximumLength + 1).utf8)
        let error = #expect(throws: KeyRingError.self) { try KeyRing(contentsOf: large.path) }
        #expect(error?.message.contains("larger than 65536 bytes") == true)
    }

    @Test(arguments: ["\n", "\r\n", ";", " ; ", ",", "\\n"])
    func `an environment variable has one line or several`(separator: String) throws {
        let other = "1f3a9c03 AQECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
        let ring = try KeyRing(environmentVariable: "KEYS", in: ["KEYS": "\(other)\(separator)\(Self.line)"])
        #expect(ring.ids == [0x1F3A_9C02, 0x1F3A_9C03])
        try Self.check(ring)
    }

    @Test
    func `errors name the environment variable`() {
        let missing = #expect(throws: KeyRingError.self) { try KeyRing(environmentVariable: "HOLDFAST_NO_KEYS") }
        #expect(missing?.description.hasPrefix("HOLDFAST_NO_KEYS: the environment variable is not set") == true)
        let broken = #expect(throws: KeyRingError.self) {
            try KeyRing(environmentVariable: "KEYS", in: ["KEYS": "\(Self.line);x"])
        }
        #expect(broken?.description.hasPrefix("KEYS: line 2: ") == true)
    }
}
#endif
