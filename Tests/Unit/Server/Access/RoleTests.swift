// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAccess
import HoldfastCore
import Testing

@Suite
struct RoleTests {
    private static let matrix: [AccessRole: Set<AccessPermission>] = [
        .viewer: [.seeNames],
        .reader: [.seeNames, .seeValues],
        .locker: [.seeNames, .lock],
        .operator: [.seeNames, .lock, .operate],
        .administrator: [.seeNames, .seeValues, .lock, .operate, .administer, .scrape],
        .scraper: [.scrape],
    ]

    @Test(arguments: AccessRole.allCases)
    func `a role allows what the matrix says`(role: AccessRole) {
        let client = AccessClient(name: "a", rules: [AccessRule(role)])
        for permission in AccessPermission.allCases {
            let isAllowed = Self.matrix[role]?.contains(permission) ?? false
            #expect(client.allows(permission) == isAllowed)
            #expect(client.allowsSome(permission) == isAllowed)
            #expect(client.allows(permission, lock: "any") == isAllowed)
            #expect(client.allows(permission, cache: "any") == isAllowed)
        }
    }

    @Test
    func `the page about access has the same table`() throws {
        let root = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath().deletingLastPathComponent()
            .appendingPathComponent("../../../../Docs/Reference/Server.md").standardized
        let page = try String(contentsOf: root, encoding: .utf8)
        #expect(page.contains("| role | " + AccessPermission.allCases.map(\.rawValue).joined(separator: " | ") + " |"))
        for role in AccessRole.allCases {
            let cells = AccessPermission.allCases.map { role.permissions.contains($0) ? " yes |" : " |" }
            #expect(page.contains("| `\(role.rawValue)` |" + cells.joined()))
        }
    }

    @Test
    func `patterns limit a rule to the names that it lists`() {
        let client = AccessClient(name: "ci", rules: [AccessRule(.locker, locks: ["ci/*", "deploy"])])
        #expect(client.allows(.lock, lock: "ci/build") && client.allows(.lock, lock: "deploy"))
        #expect(!client.allows(.lock, lock: "ci") && !client.allows(.lock, lock: "deploy2"))
        #expect(!client.allows(.lock, lock: "CI/build"))
        #expect(client.allows(.seeNames, lock: "ci/build") && !client.allows(.seeNames, lock: "shop"))
        // A rule for locks is none for caches, and none for the whole server.
        #expect(!client.allows(.seeNames, cache: "ci/build"))
        #expect(!client.allows(.lock) && client.allowsSome(.lock) && !client.allowsSome(.operate))
    }

    @Test
    func `rules add up, but do not lend each other their names`() {
        let client = AccessClient(
            name: "team",
            rules: [
                AccessRule(.viewer), AccessRule(.operator, locks: ["team/*"]), AccessRule(.reader, caches: ["shop-*"]),
            ]
        )
        #expect(client.allows(.seeNames) && client.allows(.seeNames, cache: "other"))
        #expect(client.allows(.operate, lock: "team/a") && !client.allows(.operate, lock: "other"))
        #expect(client.allows(.seeValues, cache: "shop-pages") && !client.allows(.seeValues, cache: "other"))
        #expect(!client.allows(.operate, cache: "shop-pages"))
    }

    @Test
    func `an empty list of patterns allows no name, and no rules allow nothing`() {
        let client = AccessClient(name: "a", rules: [AccessRule(.operator, locks: [])])
        #expect(!client.allows(.lock, lock: "a") && !client.allows(.operate, cache: "a") && !client.allows(.operate))
        #expect(AccessPermission.allCases.allSatisfy { !AccessClient(name: "b", rules: []).allowsSome($0) })
    }

    @Test
    func `an administrator of some names does not administer the server`() {
        let client = AccessClient(name: "a", rules: [AccessRule(.administrator, locks: ["a/*"])])
        #expect(client.allows(.operate, lock: "a/b"))
        #expect(!client.allows(.administer) && !client.allowsSome(.administer) && !client.allowsSome(.scrape))
    }

    @Test
    func `without a policy, local callers do everything but see values`() {
        let allowed = AccessPermission.allCases.filter { AccessClient.local.allows($0) }
        #expect(allowed == [.seeNames, .lock, .operate, .scrape])
    }
}
