// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import Foundation
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import Synchronization
import Testing

/// A Chromium without a window that a test controls by the DevTools protocol.
///
/// Messages are JSON texts that end with a zero byte; commands go through a pipe, and answers into a file.
final class Browser: Sendable {
    private let directory: TestDirectory
    private let process: GuardedChild
    private let commands: Int32
    private let answers: String
    private let state = Mutex((count: 0, session: ""))

    /// Starts the browser with an empty page.
    init() async throws {
        self.directory = try TestDirectory()
        let pipe = self.directory.fresh("commands")
        self.answers = self.directory.fresh("answers")
        try #require(mkfifo(pipe, 0o600) == 0)
        // Opened for reading as well, so that opening does not block.
        self.commands = open(pipe, O_RDWR | O_CLOEXEC)
        try #require(self.commands >= 0)
        let options = [
            "--headless=new", "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe", "--no-first-run",
            "--user-data-dir=\(self.directory.path)/profile", "--disable-background-networking",
            "--disable-component-update", "--disable-sync",
            "'--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'",
        ]
        let command = "exec chromium \(options.joined(separator: " ")) about:blank 3< '\(pipe)' 4> '\(self.answers)'"
        self.process = try GuardedChild(
            ["/bin/sh", "-c", "\(command) > '\(self.directory.path)/log' 2>&1"].map { CText($0) },
            environment: ["PATH=/usr/local/bin:/usr/bin:/bin", "HOME=\(self.directory.path)"].map { CText($0) },
            deadline: BootTime.now + 600_000_000_000
        )
        let target = try await self.call("Target.createTarget", ["url": "about:blank"])["targetId"] as? String
        let page: [String: Any] = ["targetId": try #require(target), "flatten": true]
        let session = try await self.call("Target.attachToTarget", page)["sessionId"] as? String
        let found = try #require(session)
        self.state.withLock { $0.session = found }
        _ = try await self.call("Log.enable")
        _ = try await self.call("Runtime.enable")
    }

    deinit {
        self.process.setDeadline(0)
        close(self.commands)
    }

    /// Sends a command, and waits for its answer.
    @discardableResult
    func call(_ method: String, _ parameters: [String: Any] = [:]) async throws -> [String: Any] {
        let (id, session) = self.state.withLock { state in
            state.count += 1
            return (state.count, state.session)
        }
        var message: [String: Any] = ["id": id, "method": method, "params": parameters]
        if !session.isEmpty { message["sessionId"] = session }
        let text = String(decoding: try JSONSerialization.data(withJSONObject: message), as: UTF8.self)
        try Output.write("\(text)\0", to: self.commands)
        var answer: [String: Any]?
        try await eventually("no answer to \(method)") {
            answer = self.messages.first { $0["id"] as? Int == id }
            return answer != nil
        }
        let result = try #require(answer)["result"] as? [String: Any]
        return try #require(result, "\(method): \(String(describing: answer))")
    }

    private var messages: [[String: Any]] {
        TestDirectory.bytes(of: self.answers).split(separator: 0).compactMap {
            // The last one can be incomplete.
            try? JSONSerialization.jsonObject(with: Data($0)) as? [String: Any]
        }
    }

    /// What the browser reported as errors: scripts that failed, requests that were refused.
    var errors: [String] {
        self.messages.compactMap { message in
            let parameters = message["params"] as? [String: Any]
            switch message["method"] as? String {
            case "Runtime.exceptionThrown": return "\(parameters ?? [:])"
            case "Log.entryAdded":
                let entry = parameters?["entry"] as? [String: Any]
                return entry?["level"] as? String == "error" ? "\(entry ?? [:])" : nil
            default: return nil
            }
        }
    }

    /// Opens an address.
    func visit(_ address: String) async throws { try await self.call("Page.navigate", ["url": address]) }

    /// Changes the size of the window and the colour scheme.
    func show(width: Int, height: Int, isDark: Bool = false) async throws {
        let size: [String: Any] = ["width": width, "height": height, "deviceScaleFactor": 1, "mobile": false]
        try await self.call("Emulation.setDeviceMetricsOverride", size)
        let scheme = ["name": "prefers-color-scheme", "value": isDark ? "dark" : "light"]
        try await self.call("Emulation.setEmulatedMedia", ["features": [scheme]])
    }

    /// Presses a key, such as `Tab`.
    func press(_ key: String) async throws {
        let codes = ["Tab": 9, "Enter": 13, "Escape": 27]
        var event: [String: Any] = ["key": key, "code": key, "windowsVirtualKeyCode": codes[key] ?? 0]
        event["type"] = "keyDown"
        if key == "Enter" { event["text"] = "\r" }
        try await self.call("Input.dispatchKeyEvent", event)
        event["type"] = "keyUp"
        event["text"] = nil
        try await self.call("Input.dispatchKeyEvent", event)
    }

    /// Presses or releases the left button of the mouse.
    ///
    /// - Parameters:
    ///   - type: `mousePressed` or `mouseReleased`.
    ///   - point: Where, as ``center(of:)`` returns it.
    /// - Throws: An error if the browser does not answer.
    func mouse(_ type: String, at point: [Double]) async throws {
        let event: [String: Any] = ["type": type, "x": point[0], "y": point[1], "button": "left", "clickCount": 1]
        try await self.call("Input.dispatchMouseEvent", event)
    }

    /// The middle of the element that an expression of JavaScript returns.
    func center(of element: String) async throws -> [Double] {
        try await self.value("(r => [r.x + r.width / 2, r.y + r.height / 2])(\(element).getBoundingClientRect())")
            .split(separator: ",").compactMap { Double($0) }
    }

    /// The value of an expression of JavaScript, as text.
    func value(_ expression: String) async throws -> String {
        let answer = try await self.call("Runtime.evaluate", ["expression": "String(\(expression))"])
        return try #require((answer["result"] as? [String: Any])?["value"] as? String)
    }

    /// Waits until an expression of JavaScript is true.
    func wait(for expression: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        try await eventually("not true: \(expression)", sourceLocation: sourceLocation) {
            try await self.value(expression) == "true"
        }
    }

    /// Waits until the element with an id contains a text.
    func wait(for text: String, in id: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let expression = "document.getElementById('\(id)')?.textContent.includes(`\(text)`)"
        try await self.wait(for: expression, sourceLocation: sourceLocation)
    }

    /// Clicks the last visible button or link with a title, as soon as there is one.
    func click(_ title: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        let control = """
            [...document.querySelectorAll('button:enabled, a')]
              .findLast(control => control.textContent == `\(title)` && control.checkVisibility())
            """
        try await self.wait(
            for: "(found => (found?.click(), found != null))(\(control))",
            sourceLocation: sourceLocation
        )
    }

    /// Types into the field that has the focus.
    func type(_ text: String) async throws { try await self.call("Input.insertText", ["text": text]) }

    /// Checks that the page fits a phone, that its controls are large enough for a finger, and that names made no HTML.
    func checkOnPhone(_ name: String, sourceLocation: SourceLocation = #_sourceLocation) async throws {
        try await self.show(width: 390, height: 844)
        let small = """
            [...document.querySelectorAll('a, button, input, select')].filter(control => control.checkVisibility())
              .filter(control => Math.min(control.offsetWidth, control.offsetHeight) < 44).map(control => control.outerHTML)
            """
        #expect(try await self.value(small) == "", sourceLocation: sourceLocation)
        let excess = "document.documentElement.scrollWidth - document.documentElement.clientWidth"
        #expect(try await self.value(excess) == "0", sourceLocation: sourceLocation)
        #expect(try await self.value("document.images.length") == "0", sourceLocation: sourceLocation)
        try await self.takeScreenshot(name)
    }

    /// Writes a picture of the page to the directory in `HOLDFAST_SCREENSHOTS`, for people to look at.
    func takeScreenshot(_ name: String) async throws {
        guard let directory = ProcessInfo.processInfo.environment["HOLDFAST_SCREENSHOTS"] else { return }
        let picture = try await self.call("Page.captureScreenshot")["data"] as? String
        let data = try #require(picture.flatMap { Data(base64Encoded: $0) })
        try data.write(to: URL(fileURLWithPath: "\(directory)/\(name).png"))
    }
}
#endif
