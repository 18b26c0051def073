// SPDX-License-Identifier: Apache-2.0

import Foundation

/// What to run: the arguments `NAME=VALUE`, which are the variables of `make chaos` and `make soak`.
struct Settings: Sendable {
    /// The goal of `make`.
    enum Goal: Sendable { case chaos, soak }

    /// The variable with the URL of the user's own server, which is no argument because `ps` shows those.
    static let storeVariable = "HOLDFAST_CHAOS_STORE"
    /// The value of ``storeVariable``.
    static let ownStore = ProcessInfo.processInfo.environment[storeVariable].flatMap { $0.isEmpty ? nil : $0 }

    let goal: Goal
    /// `SEED`, which decides the faults and the choices of the workers, but not how processes are scheduled.
    private(set) var seed = UInt64.random(in: 1...999_999)
    /// `DURATION`, the seconds for each store.
    private(set) var duration: Int
    /// `ONLY`.
    private(set) var stores: [StoreKind]
    /// `WORK`.
    private(set) var workloads = Workload.allCases
    /// `PAGE`, the page to write the table into.
    private(set) var page: String?
    /// `FROM`, the commit of the version from which the replicas are upgraded.
    private(set) var previous: String?
    /// `SHORT=yes`: little traffic, no rests, and only the checks that hold at any speed.
    private(set) var isShort = false

    init(_ arguments: [String], of goal: Goal) throws {
        let allStores = goal == .chaos ? StoreKind.withFaults : [.postgres, .redis]
        self.goal = goal
        self.duration = goal == .chaos ? 100 : 240
        self.stores = allStores
        for argument in arguments {
            let name = argument.prefix { $0 != "=" }
            let value = String(argument.dropFirst(name.count + 1))
            switch name {
            case "SEED": self.seed = try Self.number(value, in: 0 ... .max, for: name) ?? self.seed
            case "DURATION": self.duration = try Self.number(value, in: 30...3600, for: name) ?? self.duration
            case "ONLY": self.stores = try Self.choice(value, among: self.stores, for: name)
            case "WORK" where goal == .chaos: self.workloads = try Self.choice(value, among: self.workloads, for: name)
            case "PAGE": self.page = value.isEmpty ? nil : value
            case "FROM" where goal == .soak: self.previous = value.isEmpty ? nil : value
            case "SHORT" where goal == .soak: self.isShort = value == "yes"
            default:
                throw Failure(
                    "the arguments are SEED=, DURATION=, ONLY=, PAGE=, WORK= (chaos), FROM= and SHORT= (soak)"
                )
            }
        }
        if goal == .chaos, Self.ownStore != nil { self.stores = [.own] }
        let isWhole = self.stores == allStores && self.workloads == Workload.allCases && self.previous == nil
        guard self.page == nil || isWhole else {
            throw Failure("WRITE=yes needs the whole table; leave out STORE, ONLY, WORK and FROM")
        }
    }

    /// The command that repeats the run of one store, or of all.
    func command(for store: StoreKind?) -> String {
        if self.isShort { return "make check-soak" }
        let names = self.workloads.map(\.rawValue).joined(separator: ",")
        let choice = store.map { $0 == .own ? " STORE=URL" : " ONLY=\($0.rawValue)" } ?? ""
        return "make \(self.goal)\(choice) SEED=\(self.seed) "
            + "DURATION=\(self.duration)\(self.workloads == Workload.allCases ? "" : " WORK=\(names)")"
            + (self.previous.map { " FROM=\($0)" } ?? "")
    }

    private static func number<Number: FixedWidthInteger>(
        _ text: String,
        in range: ClosedRange<Number>,
        for name: Substring
    ) throws -> Number? {
        guard !text.isEmpty else { return nil }
        guard let number = Number(text), range.contains(number) else {
            throw Failure("\(name) is a whole number from \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    private static func choice<Choice: RawRepresentable<String>>(
        _ text: String,
        among all: [Choice],
        for name: Substring
    ) throws -> [Choice] {
        let words = Set(text.lowercased().split { ", ".contains($0) }.map(String.init))
        guard words.isSubset(of: all.map(\.rawValue)) else {
            throw Failure("\(name) is one or more of \(all.map(\.rawValue).joined(separator: ","))")
        }
        return all.filter { words.isEmpty || words.contains($0.rawValue) }
    }
}
