// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting

/// The history of a run: one file to which the driver and all workers append lines of JSON.
final class Journal: Sendable {
    private let process: String
    private let file: LineFile<ProcessEvent>

    init(in directory: String, process: String) throws {
        self.process = process
        self.file = try LineFile(path: "\(directory)/journal")
    }

    func record(_ kind: ProcessEvent.Kind, of process: String? = nil, at time: ContinuousClock.Instant = .now) {
        self.file.append(ProcessEvent(kind, process: process ?? self.process, time: time))
    }

    /// Reads all events, the oldest first.
    func events() throws -> [ProcessEvent] {
        var offset = 0
        return try self.file.read(from: &offset).sorted { $0.time < $1.time }
    }
}

extension ProcessEvent {
    /// The event in one line, with times in seconds since the start of the run.
    func line(since start: ContinuousClock.Instant) -> String {
        func seconds(_ time: ContinuousClock.Instant) -> String { String(format: "%.6f", (time - start) / .seconds(1)) }
        func text(_ kind: HistoryEvent.Kind) -> String {
            switch kind {
            case .requested(let mode): "requested \(mode)"
            case .granted(let mode, let token, let end): "granted \(mode), token \(token), until \(seconds(end))"
            case .renewed(let end): "renewed until \(seconds(end))"
            case .converted(let mode, let token): "converted to \(mode), token \(token)"
            case .released(let reply): "released: \(reply)"
            case .lost: "lost"
            default: "\(kind)"
            }
        }
        let what =
            switch self.kind {
            case .lock(let resource, let attempt, let kind): "\(resource) #\(attempt) \(text(kind))"
            case .completed(let job, let end): "completed \(job), which finished at \(seconds(end))"
            case .lostData(let since, let all): "may have lost \(all ? "data" : "records") since \(seconds(since))"
            default: "\(self.kind)"
            }
        return "\(seconds(self.time)) \(self.process) \(what)"
    }
}
