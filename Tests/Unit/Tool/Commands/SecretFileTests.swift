// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import Testing

@Suite
struct SecretFileTests {
    private static let url = "redis://:pässword@h/0"

    private static func write(_ bytes: [UInt8], to path: String) {
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
        defer { close(descriptor) }
        #expect(HoldfastSystem.write(descriptor, bytes, bytes.count) == bytes.count)
    }

    @Test(arguments: [
        "\(Self.url)", "\(Self.url)\r\n", "\u{FEFF}\(Self.url)\n", "\n  \(Self.url)  \nmore\n",
        "# the store\n\(Self.url)\n",
        "\"\(Self.url)\"\n", "HOLDFAST_STORE=\(Self.url)", "export HOLDFAST_STORE='\(Self.url)'\r\n",
        "HOLDFAST_STORE=\"\(Self.url)\"  # main\n", "HOLDFAST_STORE='\(Self.url)' #main\n",
        "A=1\nHOLDFAST_STORE=\(Self.url) # main\nB=2\n", "REDIS_URL=\(Self.url)\n", "\(Self.url)\r",
    ])
    func `the URL is found in files with comments, quotation marks and variables`(text: String) throws {
        let directory = try TestDirectory()
        let file = directory.fresh("url")
        Self.write(Array(text.utf8), to: file)
        #expect(try SecretFile.url(of: file) == Self.url)
    }

    @Test
    func `other encodings are read with a byte order mark, and rejected without one`() throws {
        let directory = try TestDirectory()
        let file = directory.fresh("url")
        let units = Array("\u{FEFF}\(Self.url)\r\n".utf16)
        for bytes in [
            units.flatMap { [UInt8($0 & 0xFF), UInt8($0 >> 8)] }, units.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] },
        ] {
            Self.write(bytes, to: file)
            #expect(try SecretFile.url(of: file) == Self.url)
        }
        Self.write(Self.url.unicodeScalars.map { UInt8($0.value) }, to: file)
        let latin = #expect(throws: CommandFailure.self) { try SecretFile.url(of: file) }
        #expect(latin?.message?.contains("UTF-8") == true)
        Self.write(Array("\n# nothing\n".utf8), to: file)
        #expect(throws: CommandFailure.self) { try SecretFile.url(of: file) }
    }

    @Test
    func `a pipe is read once, and its content is kept`() throws {
        var ends: [Int32] = [-1, -1]
        #expect(pipe(&ends) == 0)
        defer { close(ends[0]) }
        #expect(HoldfastSystem.write(ends[1], Self.url, Self.url.utf8.count) == Self.url.utf8.count)
        close(ends[1])
        for _ in 0..<2 { #expect(try SecretFile.url(of: "/dev/fd/\(ends[0])") == Self.url) }
    }
}
