// SPDX-License-Identifier: Apache-2.0

import HoldfastZooKeeper
import Testing

struct CreatedParentsTests {
    @Test func `old containers are deleted faster than new ones come, and new ones are kept`() {
        var parents = CreatedParents()
        let start = ContinuousClock.now
        for name in ["a", "b", "c"] { #expect(parents.add(name, at: start) == []) }
        #expect(parents.add("d", at: start + .seconds(9)) == [])
        #expect(parents.add("e", at: start + .seconds(10)) == ["a", "b"])
        #expect(parents.add("f", at: start + .seconds(10)) == ["c"])
        #expect(parents.add("g", at: start + .seconds(10)) == [])
    }
}
