// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import HoldfastPython

@Suite("Signatures of cashews")
struct SignatureTests {
    @Test(arguments: PythonSignature.Digest.allCases)
    func `a value is read only with its key and secret, unchanged`(_ digest: PythonSignature.Digest) {
        let signature = PythonSignature(secret: Array("canary".utf8), digest: digest)
        let value = Array("a_b:c".utf8)[...]
        let signed = signature.sign(value, key: "k")
        #expect(signature.open(signed[...], key: "k") == value)
        #expect(PythonSignature(secret: signature.secret).open(signed[...], key: "k") == value)
        #expect(signature.open(signed[...], key: "other") == nil)
        #expect(PythonSignature(secret: [1], digest: digest).open(signed[...], key: "k") == nil)
        #expect(signature.open(value, key: "k") == nil)
        for index in signed.indices {
            var changed = signed
            changed[index] ^= 1
            #expect(signature.open(changed[...], key: "k") == nil)
            #expect(signature.open(signed[..<index], key: "k") == nil)
        }
    }

    /// What `HashSigner(b"canary").sign("k", b"abc")` returns.
    @Test func `signatures are those of cashews`() {
        let signed = PythonSignature(secret: Array("canary".utf8)).sign(Array("abc".utf8)[...], key: "k")
        #expect(String(decoding: signed, as: UTF8.self) == "md5:0f7faea92a649010da0c334af88e8773_abc")
    }

    /// RFC 2202 and RFC 4231, case 2; a secret that is longer than a block; an empty secret, by Python's `hmac`.
    @Test func `codes are those of the standards`() {
        func code(_ message: String, secret: [UInt8], digest: PythonSignature.Digest) -> Substring {
            let signed = PythonSignature(secret: secret, digest: digest).sign([], key: message)
            return String(decoding: signed, as: UTF8.self).dropFirst(digest.rawValue.count + 1).dropLast()
        }
        let (message, secret) = ("what do ya want for nothing?", Array("Jefe".utf8))
        #expect(code(message, secret: secret, digest: .md5) == "750c783e6ab0b503eaa86e310a5db738")
        #expect(
            code(message, secret: secret, digest: .sha256)
                == "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        )
        let long = "Test Using Larger Than Block-Size Key - Hash Key First"
        #expect(
            code(long, secret: [UInt8](repeating: 0xAA, count: 131), digest: .sha256)
                == "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54"
        )
        #expect(code("k", secret: [], digest: .md5) == "c4673cc0c27d0a3b9f63f1cca5fc7978")
    }
}
