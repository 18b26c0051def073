// SPDX-License-Identifier: Apache-2.0

package import HoldfastConsole
package import HoldfastCore
package import HoldfastSystem

/// Prints the progress of the demo.
///
/// On a terminal, the holders and waiters stay below the events.
package struct DemoView: Sendable {
    private let format: OutputFormat
    private let style: TerminalStyle
    private let start: Int64
    private var drawn = 0
    private var lastState = ""

    /// Creates a view.
    package init(format: OutputFormat, style: TerminalStyle, start: Int64) {
        self.format = format
        self.style = style
        self.start = start
    }

    /// Prints an event.
    ///
    /// - Parameters:
    ///   - text: The description of the event.
    ///   - time: The time of the event, in nanoseconds since boot.
    /// - Throws: ``CommandFailure`` if the reader has closed the pipe.
    package mutating func news(_ text: String, at time: Int64) throws {
        let seconds = JSONValue.decimal(Double(time - self.start) / 1e9, places: 2)
        switch self.format {
        case .json: return
        case .jsonl: try Output.line(JSONValue.object(["t_s": seconds, "news": .string(text)]).text)
        case .table:
            try self.clear()
            try Output.line("\(self.style.dim("\(seconds.text)s"))  \(text)")
        }
    }

    /// Prints the holder and the waiters of the lock.
    ///
    /// - Parameters:
    ///   - status: The lock.
    ///   - workers: The numbers of the workers by their process ids.
    ///   - requests: The number of served requests.
    /// - Throws: ``CommandFailure`` if the reader has closed the pipe.
    package mutating func state(_ status: ResourceStatus, workers: [Int32: Int], requests: Int64) throws {
        func name(_ owner: OwnerID?) -> String { Self.name(of: owner, workers: workers) }
        guard self.format == .table else { return }
        let holder = status.holders.first.map { holder in
            let left = holder.remaining.map(DurationText.short) ?? "-"
            let token = holder.fencingToken?.description ?? "-"
            return "\(name(holder.owner)), token \(token), lease left \(left)"
        }
        let waiters = status.waiters.map { name($0.owner) }
        let lines = [
            "   holder   \(holder ?? "nobody: the cache is fresh")",
            "   waiters  \(waiters.isEmpty ? "none" : waiters.joined(separator: ", "))",
            "   requests \(requests)",
        ]
        guard self.style.isStyled else {
            // Only changes are printed, and not the passing time.
            let state = "\(name(status.holders.first?.owner)) \(waiters)"
            if state == self.lastState || status.holders.isEmpty { return }
            self.lastState = state
            let waiting = waiters.isEmpty ? "" : "; waiting: \(waiters.joined(separator: ", "))"
            return try self.news(
                "holds the lock: \(name(status.holders.first?.owner))\(waiting)",
                at: BootTime.now
            )
        }
        try Output.text(self.style.redraw(lines: self.drawn) + lines.joined(separator: "\n") + "\n")
        self.drawn = lines.count
    }

    /// Removes the lines with holders and waiters.
    package mutating func clear() throws {
        if self.drawn > 0 { try Output.text(self.style.redraw(lines: self.drawn)) }
        self.drawn = 0
    }

    private static func name(of owner: OwnerID?, workers: [Int32: Int]) -> String {
        if let number = owner.flatMap({ workers[$0.process.pid] }) { return "worker \(number)" }
        return TerminalText.escaped(owner?.description ?? "a foreign holder")
    }
}
