// SPDX-License-Identifier: Apache-2.0

import GRDB
import Holdfast
import HoldfastCore
import HoldfastKit

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

struct Product: Sendable {}
struct Job: Sendable {}

struct Ledger: Sendable {
    func write(_ total: Int, fencedBy token: FencingToken) async throws {}
    func book(_ message: Message, fencedBy token: FencingToken) async throws {}
}

struct Message: Sendable {
    let id: String
    func acknowledge() async {}
}

struct Jobs: Sendable {
    func next() async -> Job? { nil }
}

let holdfast: HoldfastService = placeholder()
let database: any DatabaseWriter = placeholder()
let election: LeaderElection = placeholder()
let id = 42
let jobs = Jobs()
let lease: Lease = placeholder()
let ledger = Ledger()
let queue: AsyncStream<Message> = placeholder()
let pathFromUser = "uploads/42"

func addUp() async throws -> Int { placeholder() }
func finishSoon() async {}
func importShard() async throws {}
func isStale() async throws -> Bool { placeholder() }
func loadProducts() async throws -> [Product] { placeholder() }
func read() async throws {}
func rebalance(_ addresses: [String]) async {}
func report() async throws {}
func report(for time: Date, fencedBy token: FencingToken) async throws {}
func run(_ job: Job, fencedBy token: FencingToken) async throws {}
func schedule(fencedBy token: FencingToken) async throws {}
func step() async throws {}
func transfer(_ held: MultiLease, _ token: FencingToken?) async throws {}
func upload() async throws {}
func warn(until deadline: ContinuousClock.Instant) {}
func write(fencedBy token: FencingToken) async throws {}
