// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import Testing

@Suite("Protection of holdfast-serve")
struct ProtectionTests {
    /// Functions of the scripts.
    private static let functions = #"""
        # refused TEXT OPTION…: the server does not start, and says TEXT in one line
        refused() {
            text=$1; shift
            timeout 20 "$HOLDFAST-serve" --listen 127.0.0.1:0 "$@" 2>refusal; code=$?
            [ $code = 78 ] && [ "$(wc -l <refusal)" = 1 ] && grep -qF -- "$text" refusal || fail "$text: $code $(cat refusal)"
        }
        # certificate FILE COMMON-NAME ISSUER [EXTENSION]
        certificate() {
            key="-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout $1.key -subj /CN=$2"
            if [ "$1" = "$3" ]; then openssl req -x509 $key -out $1.pem; else
                openssl req -new $key ${4:+-addext $4} | openssl x509 -req -CA $3.pem -CAkey $3.key -copy_extensions copy -out $1.pem
            fi 2>/dev/null
        }
        # reload TEXT: sends HUP, and waits until the server says TEXT
        reload() { : >serve.log; kill -HUP $S; await grep -q "$1" serve.log; }
        umask 077

        """#

    private static func run(_ script: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let functions = TestDirectory.requestFunctions + Self.functions
        try await TestDirectory().serverScript(functions + script, sourceLocation: sourceLocation)
    }

    @Test("A setting that would have no effect stops the start, before a file is created")
    func refusedSettings() async throws {
        try await Self.run(
            #"""
            file() { text=$1; shift; printf '%s\n' "$@" >c.yaml; refused "$text" --config c.yaml --audit audit.log; }
            file 'c.yaml:2: unknown setting tls.cert' 'interval: 1s' 'tls: {cert: x}'
            file 'c.yaml:2: tls.key is given twice' 'tls.key: a' 'tls: {key: b}'
            file 'access is given twice' 'access: a' 'store: redis://:hidden@localhost' 'access: b'
            grep hidden refusal && exit 1
            file 'c.yaml:1: access is empty' 'access:'
            file 'tokenFile is empty' '{"tokenFile": null}'
            file 'c.yaml is empty' ''
            file 'tls must contain settings' 'tls: {}'
            file 'c.yaml:2: this is not valid YAML: it is indented with a tab' 'tls:' "$(printf '\tkey: a')"
            file 'c.yaml:1: this line has a no-break space' "$(printf 'interval:\302\2401s')"
            file 'several YAML documents' 'interval: 1s' '---' 'access: a'
            file 'c.yaml:1: interval: ' 'interval: soon'
            file 'tls.clients has no effect without tls.certificate' 'tls.clients: ca.pem'
            file 'audit.strict has no effect' 'audit: {strict: true, kinds: access}'
            (export HOLDFAST_SERVE_ACESS=a; refused HOLDFAST_SERVE_ACESS) || exit 1
            (export HOLDFAST_SERVE_ACCESS=; refused 'HOLDFAST_SERVE_ACCESS is empty') || exit 1
            (export HOLDFAST_SERVE_PORT=80; refused HOLDFAST_SERVE_PORT) || exit 1
            (export HOLDFAST_SERVE_TOKEN=secret; refused '--insecure and HOLDFAST_SERVE_TOKEN' --insecure) || exit 1
            refused '--audit is given twice' --audit audit.log --audit=other.log
            refused '--audit-strict has no effect without audit.file' --audit-strict
            refused '--audit-allow-unrecorded-changes has no effect' --audit-allow-unrecorded-changes
            file 'cannot be combined' 'audit: {strict: true, allowUnrecordedChanges: true}'
            refused '--audit-key-file has no effect' --audit-key-file key
            refused '--audit-kinds: ' --audit audit.log --audit-kinds ,
            echo '{"clients": {"a": {"certificates": ["a"], "rules": [{"role": "viewer"}]}}}' >access.json
            refused 'certificates of a have no effect without tls.clients' --access access.json
            [ ! -e audit.log ] && [ ! -e locks.db ]
            """#
        )
    }

    @Test("Dotted keys take effect in a file from Windows, beside the variables of Kubernetes")
    func dottedKeys() async throws {
        try await Self.run(
            #"""
            echo secret >token
            printf -- '---\r\naudit.file: audit.log\r\naudit: {kinds: access}\r\ntokenFile: token\r\n' | iconv -t UTF-16 >c.yaml
            export HOLDFAST_SERVE_SERVICE_HOST=10.0.0.1 HOLDFAST_SERVE_SERVICE_PORT_HTTP=80 HOLDFAST_SERVE_PORT=tcp://10.0.0.1:80
            export HOLDFAST_SERVE_PORT_80_TCP_PROTO=tcp HOLDFAST_SERVE_RATE_LIMIT=1/1h
            serve --config c.yaml
            answers 401 /v1/locks; answers 200 /v1/locks -u :secret -i; grep -qi ^ratelimit body || exit 1
            await grep -q access.granted audit.log
            """#
        )
    }

    @Test("HEAD has the status of GET, and no body")
    func head() async throws {
        try await Self.run(
            #"""
            echo secret >token; serve --token-file token
            for path in /livez /readyz / /state /metrics /events; do answers 200 $path -I -u :secret; done
            answers 401 /metrics -I
            for path in /nothing /state; do curl -s -X HEAD -H 'Connection: close' --ignore-content-length "$U$path"; done >bodies
            [ ! -s bodies ]
            """#
        )
    }

    @Test("Each refusal is recorded with the address behind the proxy, and only other sites are refused")
    func refusals() async throws {
        try await Self.run(
            #"""
            token=$(holdfast tokens new ci --role locker --file access.json)
            sed -i '1s/{/{ "proxies": ["127.0.0.1"],/' access.json
            serve --access access.json --audit audit.log
            from() { address=$1; shift; answers "$@" -H "X-Forwarded-For: $address"; await grep -q "denied.*$address" audit.log; }
            from 10.0.0.1 401 /state -u :wrong
            from 10.0.0.2 403 /metrics -u :$token
            from 10.0.0.3 403 '/v1/locks/revoke' -u :$token -d name=a
            set -- /v1/locks/acquire -u :$token -d name=a -d mode=shared -H 'Origin: https://locks.example'
            from 10.0.0.4 403 "$@"
            from 10.0.0.5 403 "$@" -H 'Sec-Fetch-Site: same-site' -H 'X-Requested-With: page'
            for header in 'Sec-Fetch-Site: same-origin' 'X-Forwarded-Host: locks.example' 'X-Requested-With: page'; do
                answers 200 "$@" -H "$header"
            done
            """#
        )
    }

    @Test("HUP reloads the token and begins a new audit file, and a broken file changes nothing")
    func hangup() async throws {
        try await Self.run(
            #"""
            serve; reload 'no file to reload'; answers 200 /livez
            echo first >token; serve --token-file token --audit audit.log
            await test -s audit.log; mv audit.log audit.log.1
            echo second >token; reload 'tokenFile is reloaded'
            answers 401 /state -u :first; answers 200 /state -u :second
            : >token; reload 'tokenFile is not reloaded.*empty'; answers 200 /state -u :second
            await grep -q 'server.configure.*failed' audit.log
            holdfast audit verify audit.log.1 audit.log >/dev/null || exit 1
            # The server cannot finish its start before the pipe has a token.
            mkfifo pipe; : >serve.log; "$HOLDFAST-serve" --listen 127.0.0.1:0 --token-file pipe 2>>serve.log & S=$!
            { kill -HUP $S; echo secret; } >pipe
            await eval 'grep -q "tokenFile is reloaded" serve.log || ! kill -0 $S'; kill -0 $S
            """#
        )
    }

    @Test("A token that is revoked while the body is on its way changes nothing, and each lock has its own entry")
    func lateBody() async throws {
        try await Self.run(
            #"""
            echo first >token; serve --token-file token --audit audit.log --audit-kinds operation,access
            id=0b2c8f7e3a534d0c9c9e5f3f6d2a7b11
            mkfifo late; curl -so /dev/null -w '%{http_code}' -u :first -X POST -T - $U/v1/locks/revoke <late >status & C=$!
            exec 4>late
            await grep -qs access.granted audit.log
            echo second >token; reload 'tokenFile is reloaded'
            echo '{"name":"a"}' >&4; exec 4>&-; wait $C
            [ "$(cat status)" = 401 ] || exit 1
            answers 200 /v1/locks/acquire -u :second -d name=a -d request=$id
            answers 410 /v1/holds/release -u :second -d '{"holds":[{"name":"a","request":"'$id'"},{"name":"b","request":"'${id%1}2'"}]}'
            await eval '[ $(grep lock.release audit.log | grep -c request) = 2 ]'
            [ $(grep lock.release audit.log | grep -c refused) = 1 ]
            """#
        )
    }

    #if ServerTLS
    @Test("Certificates are known by each kind of name, and HUP replaces them and their authorities")
    func certificates() async throws {
        try await Self.run(
            #"""
            certificate ca ca ca; certificate other other other; certificate middle middle ca basicConstraints=CA:true
            certificate server localhost ca subjectAltName=IP:127.0.0.1
            echo '{"clients": {"ops": {"rules": [{"role": "viewer"}], "certificates":
                ["common", "ops.internal", "spiffe://example.org/ops", "ops@example.org", "10.0.0.1", "2001:DB8:0:0:0:0:0:1"]}}}' >access.json
            set -- --access access.json --tls-certificate server.pem
            refused 'is not the key of the first certificate' "$@" --tls-key ca.key --tls-clients ca.pem
            refused 'no root certificate' "$@" --tls-key server.key --tls-clients middle.pem
            refused '--tls-clients: access.json does not contain' "$@" --tls-key server.key --tls-clients access.json
            { printf '\357\273\277'; cat ca.pem other.pem; } >clients.pem
            serve "$@" --tls-key server.key --tls-clients clients.pem
            export CURL_CA_BUNDLE=ca.pem; client='--cert client.pem --key client.key'
            for name in DNS:ops.internal URI:spiffe://example.org/ops email:ops@example.org IP:10.0.0.1 IP:2001:db8::1; do
                certificate client unknown ca subjectAltName=$name; answers 200 /state $client
            done
            certificate client unknown ca; answers 401 /state $client; answers 401 /state
            certificate client common middle; cat middle.pem >>client.pem; answers 200 /state $client

            # Connections of clients of both authorities are open when one is removed.
            certificate client common ca; certificate removed common other
            for name in client removed; do
                mkfifo $name.in; openssl s_client -quiet -connect "${U#*//}" -cert $name.pem -key $name.key <$name.in >$name.out 2>&1 &
            done
            exec 3>client.in 4>removed.in
            ask() { for fd in 3 4; do printf '%s /state HTTP/1.1\r\nHost: localhost\r\n\r\n' $1 >&$fd; done; }
            ask HEAD; await grep -q '200 OK' client.out; await grep -q '200 OK' removed.out
            cp ca.pem clients.pem; reload 'tls is reloaded'
            ask GET; await grep -q '^{' client.out; await grep -q '^{' removed.out
            grep -q '401 Unauthorized' removed.out && ! grep -q '401 Unauthorized' client.out || fail "$(cat *.out)"
            answers 000 /state --cert removed.pem --key removed.key

            certificate new localhost other subjectAltName=IP:127.0.0.1
            cp new.pem server.pem; echo '{' >access.json; reload 'tls is not reloaded'
            grep -q 'access is not reloaded' serve.log || exit 1
            answers 200 /state $client
            cp new.key server.key; reload 'tls is reloaded'
            answers 200 /state $client --cacert other.pem
            """#
        )
    }
    #endif
}
#endif
