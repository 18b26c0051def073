// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import Testing

struct InstallationTests {
    @Test
    func `the sample configuration starts, also with the settings in its comments, and admits nobody`() async throws {
        try await TestDirectory().serverScript(
            #"""
            echo '{"clients": {}}' > access.json
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
                -keyout key.pem -out cert.pem 2> /dev/null || exit 1
            sed -E "s,/(etc|var/lib|var/log)/holdfast(-serve)?/,$D/,; s,https://alerts.*,http://127.0.0.1:1/," \
                "$PROJECT/Packaging/serve.yaml" > shipped.yaml
            sed -E 's/^#([a-z]|  )/\1/' shipped.yaml > all.yaml
            unset HOLDFAST_STORE
            for file in shipped.yaml all.yaml; do
                serve --config $file
                status=$(curl -sk -o /dev/null -w '%{http_code}' --json '{"name": "a", "lease": 5}' $U/v1/locks/acquire)
                kill $S; wait $S
                [ "$status" = 401 ] || exit 2
            done
            grep -q 'served at https:' serve.log
            """#
        )
    }

    @Test
    func `holdfast finds the server and its help through a link, without PATH`() async throws {
        try await TestDirectory().serverScript(
            """
            ln -s "$HOLDFAST" link
            PATH=/nowhere ./link serve --help | grep -q -e --tls-key || exit 1
            PATH=/nowhere ./link help serve | grep -q -e --tls-key
            """
        )
    }
}
#endif
