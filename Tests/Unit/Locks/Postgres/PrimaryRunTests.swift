// SPDX-License-Identifier: Apache-2.0

import HoldfastPostgresClient
import Testing

@Suite("The successor of a primary")
struct PrimaryRunTests {
    @Test(arguments: [
        ("7 0000000A", true), ("7 00000010", true), ("7 00000009", false), ("7 00000001", false),
        ("8 0000000A", false), ("7", false), ("", false),
    ])
    func `it has a later timeline of the same system`(lineage: String, isSuccessor: Bool) {
        let present = PrimaryRun(start: "1", lineage: PrimaryRun.Lineage("7 00000009"))
        let found = PrimaryRun(start: "2", lineage: PrimaryRun.Lineage(lineage))
        #expect(found.succeeds(present) == isSuccessor)
    }
}
