// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import Testing

@Suite("Generations of a namespace")
struct TierMarksTests {
    @Test("admit values that were loaded under them, and no older ones")
    func order() {
        let generations = TierMarks(current: 9, all: 5, prefixes: ["users/": 7])
        #expect(generations.admits("orders/1", since: 5))
        #expect(!generations.admits("orders/1", since: 4))
        #expect(!generations.admits("users/1", since: 6))
        #expect(generations.admits("users/1", since: 7))
    }

    @Test("compare prefixes by bytes")
    func prefixes() {
        let generations = TierMarks(current: 9, all: 0, prefixes: ["users/": 7])
        #expect(generations.admits("usersAbc", since: 1))
    }
}
