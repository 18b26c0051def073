// SPDX-License-Identifier: Apache-2.0

import HoldfastAccess
import HoldfastCore
import Testing

@Suite("Locks whose names contain keys of caches")
struct CacheLockTests {
    @Test(
        arguments: [
            ("cache/sessions/ada", nil, false), ("cache-write/sessions/ada", nil, false), ("cache/rebuild", nil, true),
            ("cache/sessions/ada", "sess*", true), ("cache/sessions/ada", "*ada", false),
            ("cache/eu/users/ada", "eu/*", true), ("cache/eu/users/ada", "eu", false), ("cache/eu/ada", "eu", true),
            ("cache/eu/users/ada", "eu*", true), ("cache/eu/users/old/ada", "eu/users", false),
            ("cache/eu/ada", "eu/*", false), ("cache/sessions/\u{301}a", nil, false), ("cache/100%25/a", "100%", true),
        ] as [(String, ResourcePattern?, Bool)]
    )
    func `are visible only with their cache`(name: String, caches: ResourcePattern?, isVisible: Bool) throws {
        let client = AccessClient(name: "ci", rules: [AccessRule(.operator, locks: ["*"], caches: caches.map { [$0] })])
        #expect(client.allows(.seeNames, lock: try Resource(name)) == isVisible)
        #expect(client.allows(.operate, lock: try Resource(name)) == isVisible)
        #expect(client.allows(.lock, lock: try Resource(name)) == isVisible)
    }
}
