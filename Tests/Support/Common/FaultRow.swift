// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import HoldfastTesting
import Synchronization
package import Testing

/// Marks a test as evidence for a row of the reliability table, such as `.row("Z4")`.
///
/// `make faults` sets `HOLDFAST_FAULT_REPORT` to a file. Each test case appends one line per measured time to it, or a
/// single line if it measures nothing: row, module, test, what was measured, bar in ms, median and worst in ms, tries,
/// verdict; separated by tabs. `Tests/Faults/report.py` makes the table of it.
package struct FaultRow: TestTrait, TestScoping {
    /// What became of a test case.
    fileprivate enum Verdict: String, Sendable {
        case kept
        /// It took longer than its bar each time that it was tried.
        case slow
        /// Something that must never be: two holders, a lost update, an answer that is not true.
        case broken
    }

    /// What was measured against one bar.
    fileprivate struct Measurement: Sendable {
        let what: String
        let bar: Duration
        let times: [Duration]
        let tries: Int
        let isWithinBar: Bool
    }

    /// Collects what one test case measures.
    fileprivate final class Recorder: Sendable {
        let measurements = Mutex<[Measurement]>([])
        let isBroken = Atomic(false)
    }

    @TaskLocal fileprivate static var recorder: Recorder?

    /// The rows, such as `H1`.
    package let rows: [String]

    /// Runs the test, and reports how it ended.
    @concurrent
    package func provideScope(
        for test: Test,
        testCase: Test.Case?,
        performing function: @Sendable @concurrent () async throws -> Void
    ) async throws {
        let recorder = Recorder()
        let watch: IssueHandlingTrait = .compactMapIssues { issue in
            if !(issue.comments.contains { $0.rawValue.hasPrefix(Self.slowPrefix) }) {
                recorder.isBroken.store(true, ordering: .releasing)
            }
            return issue
        }
        defer { self.report(recorder, of: test) }
        try await watch.provideScope(for: test, testCase: testCase) {
            do {
                try await Self.$recorder.withValue(recorder) { try await function() }
            } catch {
                recorder.isBroken.store(true, ordering: .releasing)
                throw error
            }
        }
    }

    fileprivate static let slowPrefix = "slower than its bar: "

    private func report(_ recorder: Recorder, of test: Test) {
        guard let path = getenv("HOLDFAST_FAULT_REPORT") else { return }
        let isBroken = recorder.isBroken.load(ordering: .acquiring)
        let module = test.sourceLocation.moduleName
        let name = test.displayName ?? test.name
        var lines: [[String]] = []
        for measurement in recorder.measurements.withLock({ $0 }) {
            let sorted = measurement.times.sorted()
            let verdict: Verdict = isBroken ? .broken : measurement.isWithinBar ? .kept : .slow
            lines.append([
                measurement.what, Self.milliseconds(measurement.bar), Self.milliseconds(sorted[sorted.count / 2]),
                Self.milliseconds(sorted[sorted.count - 1]), "\(measurement.tries)", verdict.rawValue,
            ])
        }
        if lines.isEmpty { lines = [["", "", "", "", "1", (isBroken ? Verdict.broken : .kept).rawValue]] }
        var text = ""
        for row in self.rows {
            for line in lines {
                let fields = [row, module, name] + line
                text +=
                    fields.map { $0.split { "\t\n".contains($0) }.joined(separator: " ") }
                    .joined(separator: "\t") + "\n"
            }
        }
        // One write, so that lines of other processes do not get in between.
        let file = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o644)
        guard file >= 0 else { return }
        _ = text.withCString { write(file, $0, strlen($0)) }
        close(file)
    }

    private static func milliseconds(_ duration: Duration) -> String {
        let tenths = (duration / .microseconds(100)).rounded()
        return "\(tenths / 10)"
    }
}

extension Trait where Self == FaultRow {
    /// Marks a test as evidence for rows of the reliability table.
    package static func row(_ rows: String...) -> Self { FaultRow(rows: rows) }
}

/// Measures times that have a bar: their median must be within it.
///
/// Other programs may have kept the machine busy, so whatever is too slow is measured anew, three times at most. Only
/// what is too slow each time fails the test. What must hold at any speed is checked with `#expect` inside `measure`,
/// and fails at once.
///
/// - Parameters:
///   - what: What takes the time, for the table.
///   - bar: What the median must not exceed.
///   - tries: How often to measure at most.
///   - sourceLocation: Where to report an issue.
///   - measure: Does everything anew and gives the times, at least one.
/// - Returns: The times of the try with the lowest median.
@discardableResult
package func measure(
    _ what: String,
    within bar: Duration,
    tries: Int = 3,
    sourceLocation: SourceLocation = #_sourceLocation,
    times measure: () async throws -> [Duration]
) async throws -> [Duration] {
    var best: [Duration] = []
    var tried = 0
    repeat {
        let times = try await measure().sorted()
        try #require(!times.isEmpty, "nothing was measured: \(what)", sourceLocation: sourceLocation)
        tried += 1
        if best.isEmpty || times[times.count / 2] < best[best.count / 2] { best = times }
    } while tried < tries && best[best.count / 2] > bar
    let isWithinBar = best[best.count / 2] <= bar
    FaultRow.recorder?.measurements.withLock {
        $0.append(
            FaultRow.Measurement(what: what, bar: bar, times: best, tries: tried, isWithinBar: isWithinBar)
        )
    }
    if !isWithinBar {
        let comment = "\(FaultRow.slowPrefix)\(what) took \(best[best.count / 2]) at best, its bar is \(bar)"
        Issue.record(Comment(rawValue: comment), sourceLocation: sourceLocation)
    }
    return best
}

/// Measures one time that has a bar; see ``measure(_:within:tries:sourceLocation:times:)``.
@discardableResult
package func measure(
    _ what: String,
    within bar: Duration,
    tries: Int = 3,
    sourceLocation: SourceLocation = #_sourceLocation,
    time measure: () async throws -> Duration
) async throws -> Duration {
    try await HoldfastTestSupport.measure(what, within: bar, tries: tries, sourceLocation: sourceLocation) {
        () async throws -> [Duration] in [try await measure()]
    }[0]
}
