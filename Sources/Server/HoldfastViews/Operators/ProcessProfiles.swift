// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastCore
package import HoldfastSystem

/// The profiles that the processes of a tier have taken for an operator.
package struct ProcessProfiles: Sendable {
    /// What callers that share a request have in common.
    struct Question: Sendable, Hashable {
        let duration: Duration
        let process: String?
    }

    /// The answer of one process.
    package struct Answer: Sendable {
        /// The process.
        package let process: ProcessReport
        /// Its profile; `nil` if there is an error.
        package var profile: ServiceProfile?
        /// Why there is no profile.
        package var error: String? = "it has sent no profile in time"
    }

    /// How long the processes have recorded.
    package let duration: Duration
    /// The processes, sorted by name; empty if none has answered.
    package var answers: [Answer] = []
    /// Why the request was not announced on the bus.
    package var problem: String?

    /// The profiles for scripts.
    package var members: JSONObject {
        let answers = self.answers.map { answer -> JSONValue in
            .object(
                answer.process.identity + [
                    "profile": answer.profile?.jsonValue ?? .null, "error": .optional(answer.error),
                ]
            )
        }
        return [
            "duration_s": .decimal(self.duration.inSeconds, places: 3), "processes": .array(answers),
            "problem": .optional(self.problem),
        ]
    }

    /// The same as an object.
    package var json: JSONValue { .object(self.members) }
}

extension TierOperator {
    /// Asks processes for their profiles, and waits for them.
    ///
    /// - Parameters:
    ///   - duration: How long each process records, from 100 ms to 60 s.
    ///   - process: A part of the names of the processes; `nil` for all.
    /// - Returns: The profiles, at most 17 s after the duration.
    /// - Throws: ``CacheError``.
    package func profile(for duration: Duration, process: String?) async throws -> ProcessProfiles {
        guard ReportExchange.profileDurations.contains(duration) else {
            throw CacheError(.invalidArgument, "the duration of a profile must be from 100ms to 60s")
        }
        guard (1...CacheLimits.maximumKey).contains(process?.utf8.count ?? 1) else {
            throw CacheError(.invalidArgument, "the name of a process must have 1 to \(CacheLimits.maximumKey) bytes")
        }
        return try await self.profiles.value(for: ProcessProfiles.Question(duration: duration, process: process)) {
            _ = try await self.watch()
            var result = ProcessProfiles(duration: duration)
            guard let exchange = self.exchange else { return result }
            let id = Hex.text(of: UInt64.random(in: 0...UInt64.max))
            let request = ReportExchange.ProfileRequest(
                id: id,
                milliseconds: duration.millisecondsRoundedUp,
                process: process
            )
            try await exchange.add(request)
            result.problem = await self.announce()?.message
            result.answers = try await self.answers(to: request, from: exchange)
            return result
        }
    }

    /// Waits until all processes that have reported have answered, and those without a bus have had time to report.
    ///
    /// A report that disappears does not mean that its process has ended: the tier may have restarted.
    private func answers(to request: ReportExchange.ProfileRequest, from exchange: ReportExchange) async throws
        -> [ProcessProfiles.Answer]
    {
        let (start, duration) = (self.clock.now, Duration.milliseconds(request.milliseconds))
        let end = start.after(duration + ReportExchange.requestTTL + ReportExchange.reportInterval)
        var answers: [String: ProcessProfiles.Answer] = [:]
        var missing: Set<String> = []
        var allListen = self.bus != nil
        while true {
            try await self.clock.sleep(for: Self.answerTime)
            do {
                _ = try await self.watch()
                let reports = try await exchange.reports().filter {
                    request.concerns($0.name) && $0.ended != true && $0.age < ReportExchange.discoveryTime
                }
                allListen = allListen && reports.allSatisfy(\.listening)
                for report in reports where answers[report.id] == nil {
                    answers[report.id] = .init(process: report)
                    missing.insert(report.id)
                }
                if self.clock.now >= start.after(duration) {
                    let asked = Array(missing)
                    for case (let id, let bytes?) in zip(asked, try await exchange.profiles(of: asked, for: request)) {
                        let profile = ServiceProfile(json: String(decoding: bytes, as: UTF8.self))
                        answers[id]?.profile = profile
                        answers[id]?.error =
                            profile == nil ? "its profile has a format that this version cannot read" : nil
                        missing.remove(id)
                    }
                }
                let isDiscovered =
                    allListen && !answers.isEmpty || self.clock.now >= start.after(ReportExchange.discoveryTime)
                if missing.isEmpty && isDiscovered || self.clock.now >= end { break }
            } catch let error as CacheError where error.isTemporary {
                guard self.clock.now >= end else { continue }
                guard answers.values.contains(where: { $0.profile != nil }) else { throw error }
                break
            }
        }
        return answers.values.sorted { $0.process.name + $0.process.id < $1.process.name + $1.process.id }
    }
}
