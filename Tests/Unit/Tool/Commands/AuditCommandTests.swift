// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCommands
import Testing

@Suite("holdfast audit")
struct AuditCommandTests {
    private static let now = Date(timeIntervalSince1970: 1_797_822_000)  // 2026-12-21 03:00 UTC

    @Test(
        "--since accepts times and durations",
        arguments: [
            ("2026-01-31", "2026-01-31"), ("2026-01-31T14:00", "2026-01-31T14:00"),
            ("2026-01-31 14:00:05Z", "2026-01-31T14:00:05"), ("2h", "2026-12-21T01:00:00.000Z"),
            ("0", "2026-12-21T03:00:00.000Z"),
        ]
    )
    func since(text: String, start: String) throws {
        #expect(try AuditFilter.start(text, now: Self.now) == start)
    }

    @Test(
        "--since refuses other texts",
        arguments: ["", "soon", "2026", "31.01.2026", "-2h", "2026-01-31T14:00+01:00"]
    )
    func wrong(text: String) {
        #expect(throws: (any Error).self) { try AuditFilter.start(text, now: Self.now) }
    }
}
