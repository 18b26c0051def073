// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastAccess
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import Hummingbird

extension LockDashboard {
    /// Records a profile of this process, and answers as the API does for several processes.
    func profile(for request: Request) async throws -> Response {
        let client = Caller.current.client
        // A profile names groups and keys of all locks and caches.
        guard client.allows(.seeNames) else {
            throw HTTPError(.forbidden, message: "\(client.name) may not see all names")
        }
        guard let seconds = Double(request.parameter("duration") ?? "5"), (0...30).contains(seconds) else {
            throw HTTPError(.badRequest, message: "duration must be a number of seconds from 0 to 30")
        }
        let slot: ConcurrencyLimiter.Slot
        do { slot = try self.recordings.take(for: client.name) } catch { return error.response }
        defer { slot.release() }

        let name = self.feed.locks.identity.name
        var profile =
            if let caches {
                try await caches.profile(for: .seconds(seconds))
            } else {
                ServiceProfile(try await self.feed.locks.profile(for: .seconds(seconds)), process: name)
            }
        // Keys can be secrets, and nobody has logged in.
        if Caller.current.isUnchecked { profile = profile.withKeys(onlyOf: []) }
        let process: JSONObject = ["id": .string(name), "name": .string(name), "profile": profile.jsonValue]
        let answer: JSONObject = ["duration_s": .decimal(seconds, places: 3), "processes": .array([.object(process)])]
        return Self.response(json: JSONValue.object(answer).text)
    }
}
#endif
