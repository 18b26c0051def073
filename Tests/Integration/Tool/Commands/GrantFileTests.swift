// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastConsole
import Testing

/// Runs of a script that name the same grant file.
@Suite(.timeLimit(.minutes(15)))
struct GrantFileTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    @Test(arguments: TestStore.allCases)
    func `a grant that is held is not replaced`(kind: TestStore) async throws {
        let end = try await self.directory.script(
            #"""
            holdfast acquire -s a --lease 10m --grant grant && cp grant first || exit 1
            for other in b '-s a' 'a --store sqlite:other.db'; do
                holdfast acquire $other --grant grant; [ $? = 78 ] && cmp grant first || exit 2
            done
            holdfast release --grant - < grant && holdfast run -n a b -- true || exit 3
            holdfast acquire b --grant grant || exit 4
            holdfast acquire b --grant missing/grant; [ $? = 78 ] || exit 5
            """#,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test
    func `renew and release leave the grant of the next run alone`() async throws {
        let end = try await self.directory.script(
            #"""
            holdfast acquire a --lease 10m --grant grant || exit 1
            for round in 1 2 3 4 5; do
                holdfast acquire a --lease 10m --grant grant & next=$!
                await sh -c 'holdfast show a | grep -q NEXT'
                holdfast renew --grant grant & renew=$!
                holdfast release --grant grant && wait $next || exit 2
                wait $renew; holdfast renew --grant grant || exit 3
            done
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }

    @Test
    func `a late run cannot use the grant of the next one`() async throws {
        let end = try await self.directory.script(
            #"""
            holdfast acquire a --lease 10m --grant grant && holdfast release --grant - < grant || exit 1
            sh -c 'holdfast acquire a --lease 10m --grant grant; touch first
                until [ -e second ]; do sleep 0.05; done
                holdfast renew --grant grant; a=$?; holdfast release --grant grant; [ $a$? = 7676 ]' & late=$!
            await test -e first; holdfast revoke a --force > /dev/null
            sh -c 'holdfast acquire a --lease 10m --grant grant && holdfast renew --grant grant && touch second' || exit 2
            wait $late || exit 3
            holdfast release --grant grant && [ ! -e grant ]
            """#
        )
        #expect(end == .exited(0), "\(self.directory.text("said"))")
    }
}
