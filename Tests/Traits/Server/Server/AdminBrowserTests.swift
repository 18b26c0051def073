// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import HoldfastSystem
import HoldfastTestSupport
import Testing

/// The sections of the page that need `holdfast serve`; the tests run one after the other with those of the suite.
extension BrowserTests {
    private static let hostile = "<img src=x onerror=alert(1)>" + String(repeating: "W", count: 60)

    /// A server with a cache, a lock, an audit log and a client for each role, and a browser.
    private struct Served {
        let directory: TestDirectory
        let browser: Browser

        /// Opens the page with the token of a client.
        func open(_ query: String, as client: String) async throws {
            let headers = ["Authorization": "Bearer \(self.directory.text(client))"]
            try await self.browser.call("Network.setExtraHTTPHeaders", ["headers": headers])
            try await self.browser.visit("\(self.directory.text("address"))/?\(query)")
            try await self.browser.wait(for: client, in: "viewer")
        }

        func text(of id: String) async throws -> String {
            try await self.browser.value("document.getElementById('\(id)').textContent")
        }
    }

    private static func withServer(_ test: (Served) async throws -> Void) async throws {
        let (directory, browser) = (try TestDirectory(), try await Browser())
        async let script: Void = directory.serverScript(
            """
            export HOLDFAST_STORE=file:$D/store
            for role in viewer reader operator administrator; do
                holdfast tokens new $role --role $role --file access.json >$role
            done
            holdfast tokens new ci --role locker --locks 'ci/*' --file access.json >ci
            holdfast cache set products '\(Self.hostile)' '"<img src=y> tea"' >/dev/null
            holdfast acquire secret/plan --lease 5m >/dev/null
            serve --access access.json --audit audit.log
            curl -so /dev/null -H "Authorization: Bearer $(cat ci)" -d '{"name":"ci/deploy","lease":300}' $U/v1/locks/acquire
            echo $U >address; echo >ready
            until test -d end || ((SECONDS > 240)); do sleep 0.2; done; kill $S
            """
        )
        defer { mkdir("\(directory.path)/end", 0o700) }
        try await eventually("no server") { TestDirectory.bytes(of: directory.path + "/ready").count == 1 }
        try await browser.call("Network.enable")
        try await browser.show(width: 1200, height: 700)
        try await test(Served(directory: directory, browser: browser))
        #expect(browser.errors == [])
        mkdir("\(directory.path)/end", 0o700)
        try await script
    }

    @Test("Each role is offered what it may use, and a client with patterns learns no other name")
    func roles() async throws {
        try await Self.withServer { served in
            let browser = served.browser
            for (role, actions) in [
                ("viewer", ""), ("reader", "Show the value"), ("operator", "Remove…"),
                ("administrator", "Show the value,Remove…"),
            ] {
                try await served.open("view=caches&cache=products", as: role)
                try await browser.click(Self.hostile)
                try await browser.wait(for: "fresh", in: "entry")
                let buttons = "[...document.querySelectorAll('#entry .controls button')].map(one => one.textContent)"
                #expect(try await browser.value(buttons) == actions)
                #expect(try await served.text(of: "caches").contains("Invalidate") == actions.contains("Remove"))
                let tokens = role == "administrator" ? "Tokens" : ""
                #expect(try await served.text(of: "views") == "OverviewLocksJobsCachesProfile" + tokens)
            }

            try await served.open("view=tokens", as: "ci")
            try await browser.wait(for: "This section is not available", in: "problems")
            #expect(try await served.text(of: "views") == "OverviewLocksJobs")
            try await browser.click("Overview")
            try await browser.wait(for: "document.querySelectorAll('.chart').length == 1")
            try await browser.click("Locks")
            try await browser.wait(for: "ci/deploycicurl over HTTP from 127.0.0.1", in: "rows")
            #expect(try await browser.value("/secret|products/.test(JSON.stringify(state))") == "false")
        }
    }

    @Test("On a phone: a change of a cache needs a confirmation and a reason, which the audit log gets")
    func confirmation() async throws {
        try await Self.withServer { served in
            let browser = served.browser
            try await served.open("", as: "administrator")
            try await browser.wait(for: "All is well", in: "verdict")
            try await browser.checkOnPhone("overview")
            try await browser.click("products")
            try await browser.click(Self.hostile)
            try await browser.click("Show the value")
            try await browser.wait(for: "<img src=y> tea", in: "value")
            try await browser.checkOnPhone("value")

            try await browser.click("Remove…")
            try await browser.checkOnPhone("confirmation")
            try await browser.click("Remove")
            #expect(try await browser.value("document.querySelector('#dialog .primary').disabled") == "false")
            try await browser.type("wrong price")
            try await browser.press("Enter")
            try await browser.wait(for: "Removed '<img", in: "notice")
            #expect(try await !served.text(of: "entry").contains("tea"))

            try await browser.click("Close")
            try await browser.click("Invalidate all…")
            try await browser.type("product")
            try await browser.press("Tab")
            try await browser.type("new catalogue")
            // The name is not complete, so the browser sends nothing and returns to it.
            try await browser.press("Enter")
            #expect(try await browser.value("document.activeElement.name") == "name")
            _ = try await browser.value("document.activeElement.select()")
            try await browser.type("products")
            try await browser.press("Enter")
            try await browser.wait(for: "Invalidated all of 'products'", in: "notice")
            try await eventually("the reasons are not recorded") {
                ["wrong price", "new catalogue"].allSatisfy { served.directory.text("audit.log").contains($0) }
            }
        }
    }

    @Test("A lock that passes to another holder while the reason is typed is not taken away")
    func nextHolder() async throws {
        try await Self.withServer { served in
            let browser = served.browser
            try await served.open("lock=ci/deploy", as: "operator")
            try await browser.click("Take away…")
            _ = try await browser.value(
                """
                request('v1/locks/revoke', { name: 'ci/deploy', force: true, reason: 'a test' })
                  .then(() => request('v1/locks/acquire', { name: 'ci/deploy', lease: 300, label: 'next' }))
                """
            )
            try await browser.wait(for: "next ·", in: "rows")
            try await browser.type("it hangs")
            try await browser.press("Enter")
            try await browser.wait(for: "Nothing was changed", in: "dialog")
            #expect(!served.directory.text("audit.log").contains("it hangs"))
        }
    }

    @Test("A new token is shown once, and can be revoked")
    func tokens() async throws {
        try await Self.withServer { served in
            let browser = served.browser
            try await served.open("view=tokens", as: "administrator")
            try await browser.click("New token…")
            try await browser.type("guest")
            _ = try await browser.value("document.querySelector('[name=reason]').focus()")
            try await browser.type("a visit")
            try await browser.press("Enter")
            try await browser.wait(for: "hf_guest_", in: "token")
            let token = try await served.text(of: "token")
            try await browser.checkOnPhone("token")
            try await browser.click("Done")
            try await browser.wait(for: "guest", in: "tokens-view")
            try await browser.wait(for: "!document.body.innerHTML.includes('\(token)')")

            _ = try await browser.value("document.querySelector('[aria-label=\"Revoke guest\"]').click()")
            try await browser.type("has left")
            try await browser.press("Enter")
            try await browser.wait(for: "!document.getElementById('tokens-view').textContent.includes('guest')")
            #expect(!served.directory.text("access.json").contains("guest"))
        }
    }
}
#endif
