// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastSystem
import Testing

@testable import HoldfastServer

private func held(_ name: String, waiters: Int = 0) throws -> ResourceStatus {
    ResourceStatus(
        resource: try Resource(name),
        holders: [
            Holder(reference: name, owner: nil, mode: .exclusive, fencingToken: nil, heldFor: nil, remaining: nil)
        ],
        waiters: (0..<waiters).map {
            Waiter(reference: "\(name) \($0)", owner: nil, mode: .exclusive, waitingFor: .seconds(2), holding: [])
        }
    )
}

@Suite("Trends and groups of the dashboard")
struct StoreTrendsTests {
    private static let second: Int64 = 1_000_000_000

    /// The values of a figure as text, the newest one last.
    private static func values(_ name: String, of trends: StoreTrends, atSecond time: Int64) -> [String] {
        guard case .object(let members) = trends.json(at: time * Self.second, countsLocks: true),
            case .array(let values)? = members[name]
        else { return [] }
        return values.map(\.text)
    }

    @Test("A step has its worst figures, and neither an outage nor a gap has any")
    func steps() throws {
        var (trends, snapshot) = (StoreTrends(), SurveyFeed.Snapshot())
        snapshot.overview = LockOverview([try held("a", waiters: 2)])
        trends.add(snapshot, at: 0)
        snapshot.isComplete = true
        trends.add(snapshot, at: 11 * Self.second)
        trends.add(check: .success(.milliseconds(5)), at: 12 * Self.second)
        trends.add(check: .success(.milliseconds(1)), at: 15 * Self.second)
        snapshot.problem = "cut off"
        trends.add(snapshot, at: 31 * Self.second)
        trends.add(check: .failure(LockError(.storeUnavailable, "cut off")), at: 41 * Self.second)
        func last(_ name: String) -> [String] { Self.values(name, of: trends, atSecond: 45).suffix(5) }
        #expect(last("waiters") == ["null", "2", "null", "null", "null"])
        #expect(last("latency_s") == ["null", "0.005000", "null", "null", "null"])
        #expect(last("failed") == ["false", "false", "null", "true", "true"])
        #expect(!trends.json(at: 45 * Self.second, countsLocks: false).text.contains(/holders|waiters|wait_s/))
    }

    @Test("The ring keeps one hour, and shows nothing older in a later gap")
    func ring() {
        var trends = StoreTrends()
        for time in stride(from: Int64(0), to: 7200, by: 10) {
            trends.add(check: .success(.seconds(time < 3600 ? 2 : 1)), at: time * Self.second)
        }
        #expect(Self.values("latency_s", of: trends, atSecond: 7195) == Array(repeating: "1.000000", count: 360))
        #expect(Self.values("latency_s", of: trends, atSecond: 8995).count { $0 == "null" } == 180)
    }

    @Test("Of many groups, those with waiters and the largest ones are kept")
    func groups() throws {
        let names = (0..<5000).map { "user:\($0)/cart" } + ["user:7/profile", "nightly", "é/a"]
        let locks = LockOverview(try names.map { try held($0) } + [try held("user:4999/x", waiters: 1)]).resources
        func groups(below prefix: String) -> [String] {
            let text = JSONValue.object(LockGroups(locks, below: prefix).json).text
            return text.matches(of: /"prefix":"(.*?)","locks":(\d+)/).map { "\($0.1) \($0.2)" }
        }
        #expect(groups(below: "") == ["user: 5002", "é/ 1"])
        #expect(groups(below: "user:").prefix(2) == ["user:4999/ 2", "user:7/ 2"])
        #expect(LockGroups(locks, below: "user:").json["groups_left_out"] == .integer(4950))
        #expect(groups(below: "user:7/").isEmpty)
    }
}
#endif
