// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastServer
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Hummingbird
import HummingbirdTesting
import Testing
import WebTestSupport

/// The page as a real browser shows it.
///
/// With `HOLDFAST_SCREENSHOTS=DIRECTORY` each test leaves pictures there.
@Suite("Dashboard in Chromium", .serialized, .timeLimit(.minutes(5)))
struct BrowserTests {
    /// Serves the page of a lock service, and opens it in a browser.
    private static func withPage(
        of store: any LockStore = MemoryStore(),
        caches: CacheService? = nil,
        interval: Duration = .milliseconds(100),
        test: @escaping @Sendable (Browser, String, LockService) async throws -> Void
    ) async throws {
        var settings = LockServiceConfiguration()
        settings.deadlocks = .report(after: .milliseconds(50))
        try await withLockService(store: store, configuration: settings) { locks in
            let router = Router()
            let dashboard = LockDashboard(locks: locks, caches: caches, interval: interval)
            router.addRoutes(dashboard.routes(), atPath: "/a/prefix/locks")
            try await locks.acquire("start").release()
            try await Application(router: router).test(.live) { client in
                let address = "http://127.0.0.1:\(try #require(client.port))/a/prefix/locks"
                let browser = try await Browser()
                try await browser.show(width: 1200, height: 700)
                try await browser.visit("\(address)?view=locks")
                try await browser.wait(for: "/^(live|read at)/.test(document.getElementById('live')?.textContent)")
                try await test(browser, address, locks)
                #expect(browser.errors == [])
            }
        }
    }

    /// The labels of graphs through which an arrow passes.
    private static let crossedLabels = """
        [...document.querySelectorAll('.graph .label')].filter(label => {
          const { x, y, width, height } = label.getBBox();
          return [...label.parentNode.querySelectorAll('.arrow')].some(arrow =>
            Array.from({ length: arrow.getTotalLength() }, (_, i) => arrow.getPointAtLength(i))
              .some(point => point.x > x && point.x < x + width && point.y > y && point.y < y + height));
        }).map(label => label.textContent)
        """

    @Test("A pause keeps the rows until it ends")
    func pause() async throws {
        try await Self.withPage { browser, _, locks in
            try await browser.wait(for: "No holders", in: "more")
            try await browser.click("Pause")
            try await locks.withLock("nightly") { _ in
                // The page is drawn for each state that arrives.
                _ = try await browser.value("window.draws = 0, (old => draw = () => (draws++, old()))(draw)")
                try await browser.wait(for: "draws > 10")
                #expect(try await browser.value("document.getElementById('more').textContent") == "No holders")
                try await browser.click("Resume")
                try await browser.wait(for: "nightly", in: "rows")
            }
        }
    }

    @Test("Between rare reads, the page says how old the locks are, and shows no outage")
    func rareReads() async throws {
        try await Self.withPage(interval: .seconds(3600)) { browser, _, _ in
            try await browser.click("Overview")
            try await browser.wait(for: "state.age_s > 5 && state.period_s >= 3600")
            try await browser.wait(for: "read at", in: "live")
            try await browser.wait(for: "All is well", in: "verdict")
        }
    }

    @Test("Characters that reorder text are shown, long names fit, and times are in the zone of the browser")
    func namesAndTimes() async throws {
        try await Self.withPage { browser, _, locks in
            // The zone is half an hour off those of most servers.
            try await browser.call("Emulation.setTimezoneOverride", ["timezoneId": "Pacific/Marquesas"])
            let wide = String(repeating: "W", count: 100)
            try await locks.withLock(Resource("\(wide)/a\u{202E}b")) { _ in
                try await browser.click("\(wide)/a\\\\u{202E}b")
                try await browser.wait(for: "acquired", in: "lock")
                let minutes = "[0, 1, 2, 3, 4, 5].map(ago => timeOfDay(Date.now() - 60000 * ago).slice(0, 5))"
                let shown = "document.querySelector('.changes li').textContent.slice(0, 5)"
                #expect(try await browser.value("\(minutes).includes(\(shown))") == "true")
                let excess = "(list => list.scrollWidth - list.clientWidth)(document.querySelector('#groups nav'))"
                #expect(try await browser.value(excess) == "0")
                try await browser.checkOnPhone("long")
            }
        }
    }

    @Test("In a service of the user: the caches and the profile of that process")
    func embedded() async throws {
        let caches = try CacheService()
        let products = try caches.cache("products", of: String.self, keyedBy: String.self)
        try products.set("green tea", for: "<img src=x>")
        try await Self.withPage(caches: caches) { browser, _, _ in
            try await browser.click("Caches")
            try await browser.click("products")
            _ = try await browser.value("document.getElementById('key').focus()")
            try await browser.type("<img src=x>")
            try await browser.press("Enter")
            try await browser.wait(for: ": hit: ", in: "entry")
            try await browser.checkOnPhone("embedded")
            try await browser.click("Profile")
            _ = try await browser.value("document.getElementById('seconds').value = 1")
            try await browser.click("Take a profile")
            try await browser.wait(for: "products", in: "profile")
            try await browser.checkOnPhone("profile")
        }
        withExtendedLifetime(products) {}
    }

    @Test("An empty store")
    func emptyStore() async throws {
        try await Self.withPage { browser, _, _ in
            try await browser.wait(for: "document.getElementById('more').textContent == 'No holders'")
            #expect(try await browser.value("document.getElementById('totals').textContent").hasPrefix("Holders0"))
            #expect(try await browser.value("document.querySelectorAll('#problems p').length") == "0")
            try await browser.takeScreenshot("empty")
        }
    }

    @Test("10,000 locks: some are shown, and the filter finds each one")
    func manyLocks() async throws {
        try await Self.withPage { browser, address, locks in
            let names = (0..<10_000).map { Resource("orders/\($0)") }
            var held: [any Sendable] = []
            for name in names { held.append(try await locks.acquire(name)) }
            try await browser.wait(for: "document.getElementById('totals').textContent.startsWith('Holders10,000')")
            #expect(
                try await browser.value("document.getElementById('more').textContent").contains("of 10,000 are shown")
            )
            try await browser.takeScreenshot("many")

            try await browser.click("orders/10,000")
            try await browser.wait(for: "← All locks", in: "groups")

            try await browser.click("Show more")
            try await browser.wait(for: "500 of 10,000", in: "more")

            try await browser.press("/")
            try await browser.type("orders/9876")
            try await browser.wait(for: "document.querySelectorAll('#rows tbody tr').length == 1")
            // The address can be sent to a colleague.
            let shared = try await browser.value("location.href")
            #expect(shared == "\(address)?view=locks&prefix=orders%2F&limit=500&filter=orders%2F9876")
            try await browser.visit("about:blank")
            try await browser.visit(shared)
            try await browser.wait(for: "document.querySelector('#rows tbody')?.textContent.startsWith('orders/9876')")
            withExtendedLifetime(held) {}
        }
    }

    @Test("A store that does not answer: the last state, with the reason")
    func outage() async throws {
        let store = ScriptedStore(clock: ContinuousClock())
        try await Self.withPage(of: store) { browser, _, locks in
            try await locks.withLock("nightly") { _ in
                try await browser.wait(for: "document.getElementById('rows').textContent.includes('nightly')")
                store.cutOff()
                try await browser.wait(for: "document.getElementById('live').textContent == 'no answer'")
                #expect(try await browser.value("document.getElementById('problems').textContent").contains("cut off"))
                #expect(try await browser.value("document.getElementById('rows').textContent").contains("nightly"))
                let mark = "getComputedStyle(document.querySelector('#totals b'), '::after').content"
                #expect(try await browser.value(mark) == "\"old\"")
                try await browser.click("Overview")
                try await browser.wait(for: "document.querySelector('.plot .failed') != null")
                try await browser.wait(for: "The store grants no locks", in: "verdict")
                try await browser.takeScreenshot("outage")
                store.join()
                try await browser.wait(for: "All is well", in: "verdict")
                #expect(try await browser.value("document.getElementById('problems').textContent") == "")
            }
        }
    }

    @Test("A deadlock is marked, in light, in the dark and on a phone")
    func deadlock() async throws {
        try await Self.withPage { browser, _, locks in
            try await withThrowingTaskGroup(of: Void.self) { owners in
                let gate = HandlerGate()
                for (first, second) in [("stock", "invoices"), ("invoices", "stock")] {
                    owners.addTask {
                        try await locks.withLock(try Resource(first)) { _ in
                            try await gate.pass()
                            try await locks.withLock(try Resource(second)) { _ in }
                        }
                    }
                }
                try await gate.awaitArrivals(2)
                gate.open()
                try await browser.wait(for: "Deadlock", in: "graph")
                #expect(try await browser.value("document.querySelectorAll('#graph .arrow.bad').length") == "4")
                _ = try await browser.value("document.querySelector('#lists button:last-child').click()")
                try await browser.wait(for: "document.querySelectorAll('#rows tr.bad').length == 2")
                try await browser.takeScreenshot("deadlock")
                try await browser.click("Overview")
                try await browser.wait(for: "A deadlock", in: "verdict")
                try await browser.wait(for: "document.title == '(warning) Overview · Holdfast'")
                #expect(try await browser.value(Self.crossedLabels) == "")
                let light = try await browser.value("getComputedStyle(document.body).color")
                try await browser.show(width: 1200, height: 700, isDark: true)
                #expect(try await browser.value("getComputedStyle(document.body).color") != light)
                try await browser.takeScreenshot("dark")
                _ = try await browser.value("document.getElementById('theme').click()")
                #expect(try await browser.value("getComputedStyle(document.body).color") == light)
                try await browser.checkOnPhone("phone")
                #expect(try await browser.value(Self.crossedLabels) == "")
                owners.cancelAll()
                while await owners.nextResult() != nil {}
            }
        }
    }

    @Test("The keyboard is enough, each control has a name, and names of locks are no HTML")
    func keyboard() async throws {
        try await Self.withPage { browser, _, locks in
            let name = "<img src=x onerror=alert(1)>"
            try await locks.withLock(try Resource(name)) { _ in
                try await browser.wait(for: "document.getElementById('rows').textContent.includes('<img')")
                #expect(try await browser.value("document.images.length") == "0")
                var stops = 0
                while try await browser.value("document.activeElement.dataset.lock") != name, stops < 20 {
                    try await browser.press("Tab")
                    stops += 1
                }
                try await browser.press("Enter")
                try await browser.wait(for: "!document.getElementById('lock').hidden")
                try await browser.wait(for: "document.getElementById('lock').textContent.includes('is held by')")
                #expect(try await browser.value("document.querySelector('#lock h2').textContent") == name)
                try await browser.takeScreenshot("lock")

                let controls = ["button", "combobox", "searchbox", "textbox"]
                let tree = try await browser.call("Accessibility.getFullAXTree")["nodes"] as? [[String: Any]] ?? []
                let names = tree.filter { node in
                    controls.contains((node["role"] as? [String: Any])?["value"] as? String ?? "")
                }
                .map { ($0["name"] as? [String: Any])?["value"] as? String ?? "" }
                #expect(names.count >= 7 && !names.contains(""), "\(names)")

                try await browser.press("Escape")
                try await browser.wait(for: "document.getElementById('lock').hidden")
                #expect(try await browser.value("document.activeElement.dataset.lock") == name)
            }
        }
    }

    @Test("Updates keep marked text, the focus and the scroll position, and a click opens its lock in the window")
    func updates() async throws {
        try await Self.withPage { browser, _, locks in
            var held: [any Sendable] = []
            func acquire(_ name: String) async throws { held.append(try await locks.acquire(try Resource(name))) }
            func isShown(_ count: Int) async throws {
                try await browser.wait(for: "document.querySelectorAll('#rows tbody tr').length == \(count)")
            }
            try await browser.show(width: 800, height: 400)
            for number in 100..<195 { try await acquire("orders/\(number)") }
            try await isShown(95)
            let button = "document.querySelector('[data-lock=\"orders/180\"]')"
            _ = try await browser.value(
                "\(button).focus(), getSelection().selectAllChildren(\(button).parentNode.nextSibling)"
            )
            let marked = try await browser.value("getSelection()")
            let point = try await browser.center(of: button)
            try await acquire("a")
            try await isShown(96)
            #expect(try await browser.value("getSelection()") == marked && !marked.isEmpty)
            #expect(try await browser.value("document.activeElement == \(button)") == "true")
            #expect(abs(try await browser.center(of: button)[1] - point[1]) < 2)

            // A new row takes the place of the pressed one.
            try await browser.mouse("mousePressed", at: point)
            try await acquire("orders/179b")
            try await browser.wait(for: "state.holders == 97")
            try await browser.mouse("mouseReleased", at: point)
            try await browser.wait(for: "document.getElementById('lock').textContent.includes('holdfast revoke')")
            #expect((0...400).contains(try await browser.center(of: "document.querySelector('#lock h2')")[1]))
            try await browser.takeScreenshot("small")

            // The times in the sentence of the command change.
            let advice =
                "[...document.querySelectorAll('#lock p')].find(p => p.textContent.includes('revoke')).firstChild"
            let before = try await browser.value(
                "(t => (getSelection().setBaseAndExtent(t, t.data.indexOf('holdfast revoke'), t, t.length), t.data))(\(advice))"
            )
            _ = try await browser.value("document.getElementById('lock').scrollTop = 50")
            try await eventually { try await browser.value("\(advice).data") != before }
            #expect(try await browser.value("getSelection()") == "holdfast revoke 'orders/180'")
            #expect(try await browser.value("document.getElementById('lock').scrollTop") == "50")
            withExtendedLifetime(held) {}
        }
    }

    @Test("Behind nginx with a prefix: revoking, a restart, a silent server, and the end of the access")
    func proxy() async throws {
        let (directory, browser) = (try TestDirectory(), try await Browser())
        let port = try SparePort.reserve()
        async let script: Void = directory.serverScript(
            """
            holdfast tokens new on-call --role operator --file access.json >token
            holdfast acquire 'a b+c' --lease 5m >/dev/null
            serve --access access.json
            cat >nginx.conf <<END
            daemon off; master_process off; pid nginx.pid; events {}
            http { access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t;
              scgi_temp_path t; server { listen 127.0.0.1:\(port);
                location /holdfast/ { proxy_pass $U/; } } }
            END
            nginx -e stderr -p "$D" -c nginx.conf & N=$!
            await curl -so /dev/null http://127.0.0.1:\(port)
            echo >ready
            await test -d stop; kill $S; wait $S
            await test -d start; PORT=${U##*:} serve --access access.json
            await test -d freeze; kill -STOP $S
            await test -d thaw; kill -CONT $S
            await test -d revoke; sed -i 's/on-call/renamed/' access.json
            await test -d end; kill $S $N
            """
        )
        func step(_ name: String, until status: String) async throws {
            try #require(mkdir("\(directory.path)/\(name)", 0o700) == 0)
            try await browser.wait(for: "document.getElementById('live').textContent.includes('\(status)')")
        }
        try await eventually("nginx does not start") { TestDirectory.bytes(of: directory.path + "/ready").count == 1 }
        try await browser.call("Network.enable")
        let headers = ["Authorization": "Bearer \(directory.text("token"))"]
        try await browser.call("Network.setExtraHTTPHeaders", ["headers": headers])
        try await browser.visit("http://127.0.0.1:\(port)/holdfast?lock=a+b%2Bc")
        try await browser.wait(for: "document.getElementById('lock')?.textContent.includes('is held by')")
        try await browser.click("Take away…")
        try await browser.type("it hangs")
        try await browser.press("Enter")
        try await browser.wait(for: "Holders removed: 1", in: "notice")
        try await browser.wait(for: "No lock named", in: "lock")
        try await step("stop", until: "status 502")
        try await step("start", until: "live")
        try await step("freeze", until: "connection lost")
        try await step("thaw", until: "live")
        try await step("revoke", until: "signed out")
        #expect(
            try await browser.value(
                "document.getElementById('rows').textContent + document.getElementById('lock').textContent"
            ) == ""
        )
        try await step("end", until: "signed out")
        try await script
    }
}
#endif
