// SPDX-License-Identifier: Apache-2.0

#if Macros
import Foundation
import Testing

@testable import HoldfastMacros

@Suite("The identities of keys and functions")
struct IdentityTests {
    private struct Account: RawRepresentable, CacheKey { let rawValue: UUID }

    @Test func `a value has one text, also where it is optional or wrapped`() throws {
        let id = try #require(UUID(uuidString: "abcdef00-0000-0000-0000-000000000000"))
        #expect(Set([KeyText.of(id), KeyText.of(id as UUID?), KeyText.of(Account(rawValue: id))]) == ["\(id)"])
        #expect(KeyText.of("50%" as String?) == KeyText.of("50%"))
        #expect(Set([nil, "", "%", "%%"].map { (text: String?) in KeyText.of(text) }).count == 4)
    }

    @Test func `a function runs elsewhere while its removed entries come back`() {
        var functions = RivalFunctions()
        let rival = RivalFunctions.Rival(function: .init(of: "old()", on: "Shop"), cache: ObjectIdentifier(Int.self))
        let start = ContinuousClock.now
        functions.noteRemoval(of: 1, from: rival, at: start)
        let reads: [(key: Int, second: Int)] = [(1, -1), (2, 1), (1, 2), (2, 3), (1, 61)]
        let answers = reads.map { functions.isRunning(rival, foundAt: $0.key, since: start + .seconds($0.second)) }
        #expect(answers == [false, false, true, true, false])
    }
}
#endif
