// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastCache
import HoldfastWeb
import HoldfastHummingbird
import HoldfastSystem
import Hummingbird
import HummingbirdTesting
import Testing

@Suite("What the user and the operator can do about the key of a page")
struct PageKeyTests {
    @Test func `a header that is declared harmless splits no page`() async throws {
        let name = HTTPField.Name(valid: "X-Nonce")
        try await PageServer().run(.numbers()) {
            $0.harmlessHeaders = [name]
        } test: { client in
            _ = try await client.get("/a", headers: [name: "1"])
            #expect(try await client.get("/a", headers: [name: "2"]).cacheStatus == "holdfast;hit;ttl=60")
        }
    }

    @Test(arguments: ["/caf%C3%A9", "shop.example/café?page=3", "https://shop.example:8443/caf%c3%a9#top"])
    func `a URL selects all pages of its path, and no others`(url: String) async throws {
        let server = try PageServer()
        let paths = ["/caf%C3%A9", "/caf%C3%A9?page=2", "/caf%C3%A9/menu"]
        try await server.run(.numbers()) { client in
            for path in paths { _ = try await client.get(path) }
            server.pages.invalidate(prefix: PageKey.prefix(of: url))
            var pages: [String] = []
            for path in paths { pages.append(try await client.get(path).text) }
            #expect(pages == ["4", "5", "3"])
        }
    }
}
#endif
