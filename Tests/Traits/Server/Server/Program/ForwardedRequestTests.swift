// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import HoldfastTestSupport
import Testing

extension TestDirectory {
    /// Functions for scripts that call a server at `$U`.
    ///
    /// - `answers STATUS PATH OPTION…` expects a status, and leaves the answer in the file `body`.
    /// - `proxy PORT LINES` starts nginx with further lines beside `proxy_pass`, and sets `$U` to its address.
    /// - `$OUTER` is an address of this machine that is not a loopback address; it is empty if there is none.
    static let requestFunctions = #"""
        answers() {
            status=$1 path=$2; shift 2
            got=$(curl -so body -m 60 -w '%{http_code}' "$@" "$U$path")
            [ "$got" = "$status" ] || fail "$path $*: $got, not $status: $(cat body)"
        }
        proxy() {
            {
                echo "daemon off; master_process off; pid nginx$1.pid; events {} http { access_log off;"
                for kind in client_body proxy fastcgi uwsgi scgi; do echo "${kind}_temp_path $kind;"; done
                echo "server { listen 127.0.0.1:$1; location / { proxy_pass $U; $2 } } }"
            } >nginx$1.conf
            nginx -e stderr -p "$D" -c nginx$1.conf &
            U=http://127.0.0.1:$1
            await curl -so /dev/null $U/livez
        }
        OUTER=$(hostname -I | tr ' ' '\n' | grep -m1 '\.')

        """#
}

@Suite("holdfast-serve without tokens")
struct ForwardedRequestTests {
    private static func run(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        try await TestDirectory().serverScript(TestDirectory.requestFunctions + script, sourceLocation: sourceLocation)
    }

    @Test("A request with a header of a proxy gets nothing but the probes, and learns the remedy")
    func headers() async throws {
        try await Self.run(
            #"""
            serve --audit audit.log
            for path in / /state /events /health /trends /profile /metrics /v1/locks /v1/caches /v1/openapi.yaml; do
                answers 403 $path -H 'X-Forwarded-For: 10.0.0.1' -m 5
            done
            for header in 'Forwarded: for=10.0.0.1' 'X-Forwarded-Proto: https' 'X-Real-IP: 10.0.0.1' 'Via: 1.1 Caddy' \
                'X-Envoy-Internal: true' 'CF-Connecting-IP: 10.0.0.1' 'X-Varnish: 7' 'X-Caller: 10.0.0.1' 'Host: localhost:1'
            do
                answers 403 /v1/locks/acquire -d name=a -H "$header"
                answers 403 /state -H "$header"
                grep -q -- '--access.*--insecure' body || fail "$(cat body)"
                for path in /livez /readyz; do answers 200 $path -H "$header"; done
            done
            for host in "evil.example:${U##*:}" "${U##*:}" locks.example; do answers 421 / -H "Host: $host"; done
            grep -q -- --access body || fail "$(cat body)"
            await grep -q 'access.denied.*"forwarded"' audit.log
            """#
        )
    }

    @Test(
        "nginx passes on no names, also if it adds no header",
        arguments: ["", "proxy_http_version 1.1;", #"proxy_http_version 1.1; proxy_set_header Connection "";"#]
    )
    func nginx(_ lines: String) async throws {
        try await Self.run(
            #"""
            serve
            answers 200 /v1/locks/acquire -d name=private -d lease=10m
            proxy \#(try SparePort.reserve()) '\#(lines)'
            for path in / /state /metrics '/v1/locks?pattern=*'; do
                answers 403 "$path"
                grep -q -- --access body || fail "$(cat body)"
            done
            curl -s -d name=private $U/v1/locks/acquire | grep blockers && fail "the holder is shown"
            for path in /livez /readyz; do answers 200 $path; done
            """#
        )
    }

    @Test("A caller whose address is not a loopback address is refused, whatever host it names")
    func otherAddress() async throws {
        try await Self.run(
            #"""
            [ -n "$OUTER" ] || exit 0
            serve
            answers 403 /state --interface $OUTER
            answers 403 /v1/locks/acquire -d name=a --interface $OUTER
            """#
        )
    }

    @Test("Programs of this machine are served: simple clients, browsers, Prometheus and tracers")
    func localPrograms() async throws {
        try await Self.run(
            #"""
            serve
            answers 200 /v1/locks/acquire -d name=a --http1.0
            answers 200 /v1/locks/acquire -d name=b -H 'Connection: close' -H 'Host: localhost'
            answers 200 /v1/locks/acquire -d name=c -H 'traceparent: 00-1-2-01' -H 'X-Request-ID: 1' -H 'X-B3-Sampled: 1'
            answers 200 /state -H "Host: [::1]:${U##*:}"
            answers 200 /metrics -H 'X-Prometheus-Scrape-Timeout-Seconds: 10'
            answers 200 / -H "Host: localhost:${U##*:}" -H 'Sec-Fetch-Site: none' -H 'Sec-CH-UA-Mobile: ?0' -H 'DNT: 1' \
                -H 'Upgrade-Insecure-Requests: 1' -H 'Accept-Language: de' -H 'Priority: u=0' -H 'Cookie: a=b' --compressed
            """#
        )
    }

    @Test("With a token or --insecure, a proxy is served", arguments: ["--insecure", "--token-file token"])
    func remedies(_ option: String) async throws {
        try await Self.run(
            #"""
            umask 077; echo secret >token
            serve \#(option)
            proxy \#(try SparePort.reserve()) 'proxy_set_header X-Forwarded-For $remote_addr;'
            answers 200 /v1/locks/acquire -d name=a -u :secret
            answers 200 /state -u :secret
            """#
        )
    }
}
#endif
