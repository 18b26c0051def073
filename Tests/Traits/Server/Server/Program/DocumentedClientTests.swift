// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import HoldfastTestSupport
import Testing

@Suite("The line of Docs/Shell.md and the configuration of Docs/Operations/Server.md")
struct DocumentedClientTests {
    /// Defines `$line` as it is printed.
    private static let line = #"""
        cp "$PROJECT/Examples/HTTP/holdfast.sh" .
        line=$(grep -m1 'with_lock nightly ./report.sh' "$PROJECT/Docs/Shell.md")
        report() { printf '#!/bin/sh\n%s\n' "$1" >report.sh; chmod +x report.sh; }

        """#

    @Test func `a command keeps its input and its lock through nginx, with one of two servers`() async throws {
        let (port, absent) = (try SparePort.reserve(), try SparePort.reserve())
        try await TestDirectory().serverScript(
            Self.line + #"""
                export HOLDFAST_TOKEN=$(holdfast tokens new ci --role locker --file access.json)
                sed -i '1s/{/{ "proxies": ["127.0.0.1"],/' access.json
                serve --access access.json
                mkdir tls
                openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=locks \
                    -addext subjectAltName=IP:127.0.0.1 -keyout tls/holdfast.key -out tls/holdfast.pem
                {
                    echo 'daemon off; master_process off; pid nginx.pid; events {} http { access_log off;'
                    for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $kind;"; done
                    sed -n '/^```nginx/,/^```$/ { /```/d; p }' "$PROJECT/Docs/Operations/Server.md" | sed \
                        "s|10.0.0.11:8600|127.0.0.1:\#(absent)|; s|10.0.0.12:8600|${U#http://}|; s|listen 443|listen 127.0.0.1:\#(port)|"
                    echo '}'
                } >nginx.conf
                nginx -e stderr -p $D -c nginx.conf &
                export HOLDFAST_URL=https://127.0.0.1:\#(port)/holdfast/ CURL_CA_BUNDLE=$D/tls/holdfast.pem
                await curl -fso /dev/null ${HOLDFAST_URL}readyz

                report 'cat >input; exec </dev/null; holdfast run --wait 0 nightly -- true; exit $(($? - 72))'
                echo text | dash -c "$line"
                [ $? = 3 ] && [ "$(cat input)" = text ] || fail "the command did not have its lock and its input"
                holdfast run --wait 0 nightly -- true || fail "the lock was not released"
                [ "$(curl -so /dev/null -w '%{http_code}' -H "Authorization: Bearer $HOLDFAST_TOKEN" \
                    -d '{"lease":5,"holds":[{"name":"a","request":"0b2c8f7e3a534d0c9c9e5f3f6d2a7b11"}]}' \
                    ${HOLDFAST_URL}v1/holds/renew)" = 410 ]
                """#
        )
    }

    @Test(arguments: ["dash", "bash"])
    func `after TERM for all processes, the lock outlasts a child whose parent has ended`(shell: String) async throws {
        try await TestDirectory().serverScript(
            Self.line + #"""
                serve
                report 'sh -c "trap \"\" TERM; echo \$\$ >child; exec sleep 600"; exit'
                HOLDFAST_URL=$U HOLDFAST_LEASE=10s setsid \#(shell) -c "set -euf; IFS=,; $line" & job=$!
                await test -s child
                kill -TERM -$job
                holdfast run nightly -- sh -c '! grep -qs "^State:.[^Z]" /proc/$(cat child)/status'
                """#
        )
    }

    @Test func `a silent server stops the command and its child, which ignores TERM`() async throws {
        try await TestDirectory().serverScript(
            Self.line + #"""
                serve
                report 'sh -c "trap \"\" TERM; echo \$\$ >child; exec sleep 600"; exit'
                HOLDFAST_URL=$U HOLDFAST_LEASE=3.5 dash -c "$line" & job=$!
                await test -s child
                kill -STOP $S
                wait $job
                [ $? = 76 ] || fail "the loss is not reported"
                await eval '! grep -qs "^State:.[^Z]" /proc/$(cat child)/status'
                """#
        )
    }
}
#endif
