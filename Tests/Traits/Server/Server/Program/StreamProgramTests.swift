// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import Testing

@Suite("Streams of the server program")
struct StreamProgramTests {
    @Test("Streams follow changed rules, and end with the access")
    func access() async throws {
        try await TestDirectory().serverScript(
            """
            set -e
            token=$(holdfast tokens new team --role viewer --locks 'a/*' --file access.json)
            holdfast tokens new other --role viewer --file access.json >/dev/null
            holdfast acquire b/deploy --lease 5m >/dev/null
            serve --access access.json --interval 100ms
            curl -sNu ":$token" "$U/events?lock=b/deploy" >page & page=$!
            curl -sNu ":$token" "$U/v1/events" >events & events=$!
            await grep -q 'may not see' page
            await grep -q '^id:' events
            [ "$(grep -c -e 'is held' -e 'No lock named' page)" = 0 ]
            sed -i 's|a/\\*|b/*|' access.json
            await grep -q 'is held' page
            await grep -q accessChanged events
            sed -i 's|"team"|"renamed"|' access.json
            await grep -q '^event: denied' page
            await grep -q '^event: denied' events
            wait $page $events
            kill $S
            """
        )
    }

    @Test("Streams end with the server, however long the interval is")
    func shutdown() async throws {
        try await TestDirectory().serverScript(
            """
            set -e
            serve --interval 1h
            (curl -sN "$U/events" >page && touch page-ended) &
            (curl -sN "$U/v1/events" >events && touch events-ended) &
            await grep -q '^data:' page
            await grep -q '^retry:' events
            kill $S
            await test -e page-ended -a -e events-ended
            wait $S
            """
        )
    }
}
#endif
