// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTesting

/// The history of a run: one file to which the driver and all workers append lines of JSON.
final class Journal: Sendable {
    private let path: String
    private let process: String
    private let file: Int32

    init(in directory: String, process: String) throws {
        (self.path, self.process) = ("\(directory)/journal", process)
        self.file = open(self.path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o600)
        guard self.file >= 0 else { throw Failure("cannot write \(self.path): error \(errno)") }
    }

    deinit { close(self.file) }

    /// Adds an event with one write, so that it outlasts a kill and no line of another process gets in between.
    func record(_ kind: ProcessEvent.Kind, of process: String? = nil, at time: ContinuousClock.Instant = .now) {
        let event = ProcessEvent(kind, process: process ?? self.process, time: time)
        // The first line end separates the event from a part of a line that a killed process has left.
        let line = [0x0A] + ((try? JSONEncoder().encode(event)) ?? Data()) + [0x0A]
        precondition(write(self.file, Array(line), line.count) == line.count, "the journal cannot be written")
    }

    /// Reads all events, the oldest first.
    func events() throws -> [ProcessEvent] {
        let decoder = JSONDecoder()
        let lines = try String(contentsOfFile: self.path, encoding: .utf8).components(separatedBy: "\n")
        return lines.compactMap { $0.isEmpty ? nil : try? decoder.decode(ProcessEvent.self, from: Data($0.utf8)) }
            .sorted { $0.time < $1.time }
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
