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
}
