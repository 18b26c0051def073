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
    /// `FAULT`, which leaves out all workloads but `progress`.
    private(set) var faults = MinorityFault.allCases
    /// `FAULT=restarts`, which leaves of the random faults only restarts and failovers.
    private(set) var onlyRestarts = false
    /// `CHANGE`, which leaves out all workloads but `recovery`.
    private(set) var changes = WorldChange.allCases
    /// `DAYS`.
    private(set) var days = Soak.Days.allCases
    /// `PRESSURE`, which leaves out the other days.
    private(set) var pressures = Pressure.allCases
    /// `PAGE`, the page to write the table into.
    private(set) var page: String?
    /// `FROM`, the commit of the version from which the replicas are upgraded.
    private(set) var previous: String?
    /// `SHORT=yes`: little traffic, no rests, and only the checks that hold at any speed.
    private(set) var isShort = false

    init(_ arguments: [String], of goal: Goal) throws {
        let allStores = goal == .chaos ? StoreKind.withFaults : [.postgres, .redis, .majority, .zookeeper]
        var namesStores = false
        self.goal = goal
        self.duration = goal == .chaos ? 100 : 240
        self.stores = allStores
        for argument in arguments {
            let name = argument.prefix { $0 != "=" }
            let value = String(argument.dropFirst(name.count + 1))
            switch name {
            case "SEED": self.seed = try Self.number(value, in: 0 ... .max, for: name) ?? self.seed
            case "DURATION": self.duration = try Self.number(value, in: 30...3600, for: name) ?? self.duration
            case "ONLY":
                let names = value.lowercased().replacing("redlock", with: StoreKind.majority.rawValue)
                self.stores = try Self.choice(names, among: self.stores, for: name)
                namesStores = value.contains(where: \.isLetter)
            case "DAYS" where goal == .soak: self.days = try Self.choice(value, among: self.days, for: name)
            case "PRESSURE" where goal == .soak:
                self.pressures = try Self.choice(value, among: self.pressures, for: name)
                if !value.isEmpty { self.days.removeAll { $0 != .pressure } }
            case "WORK" where goal == .chaos && value == "random": self.workloads.removeAll { !$0.hasRandomFaults }
            case "WORK" where goal == .chaos: self.workloads = try Self.choice(value, among: self.workloads, for: name)
            case "FAULT" where goal == .chaos && value == "restarts":
                self.onlyRestarts = true
                self.workloads.removeAll { !$0.hasRandomFaults }
            case "FAULT" where goal == .chaos:
                self.faults = try Self.choice(value, among: self.faults, for: name)
                if !value.isEmpty { self.workloads.removeAll { $0 != .progress } }
            case "CHANGE" where goal == .chaos:
                self.changes = try Self.choice(value, among: self.changes, for: name)
                if !value.isEmpty { self.workloads.removeAll { $0 != .recovery } }
            case "PAGE": self.page = value.isEmpty ? nil : value
            case "FROM" where goal == .soak: self.previous = value.isEmpty ? nil : value
            case "SHORT" where goal == .soak: self.isShort = value == "yes"
            default:
                throw Failure(
                    "the arguments are SEED=, DURATION=, ONLY=, PAGE=, WORK=, FAULT= and CHANGE= (chaos), "
                        + "DAYS=, PRESSURE=, FROM= and SHORT= (soak)"
                )
            }
        }
        if goal == .chaos { try self.chooseWork() }
        if goal == .soak { try self.chooseDays() }
        if goal == .soak, !namesStores, self.page == nil {
            self.stores =
                self.previous == nil ? [allStores[Int(self.seed % UInt64(allStores.count))]] : [.postgres, .redis]
        }
        guard self.previous == nil || !self.stores.contains(.zookeeper) || self.page != nil else {
            throw Failure("FROM does not run on ZooKeeper, where writers of 0.7 have to stop first")
        }
        let isWhole = self.stores == allStores && self.workloads == Workload.allCases && self.days == Soak.Days.allCases
        guard self.page == nil || isWhole else {
            throw Failure(
                "WRITE=yes needs the whole table; leave out STORE, ONLY, WORK, FAULT, CHANGE, DAYS, PRESSURE and FROM"
            )
        }
    }

    private mutating func chooseWork() throws {
        if Self.ownStore != nil {
            self.stores = [.own]
            self.workloads.removeAll { !$0.hasRandomFaults }
        }
        guard !self.workloads.isEmpty else {
            throw Failure("FAULT needs the workload progress, and CHANGE the workload recovery; neither runs on STORE")
        }
    }

    private mutating func chooseDays() throws {
        if self.previous != nil { self.days.removeAll { $0 != .faults } }
        if self.isShort { self.days.removeAll { $0 == .orderly } }
        guard !self.days.isEmpty else {
            throw Failure("PRESSURE needs the day of pressure, and FROM the days of faults")
        }
    }

    /// The command that repeats the run of one store and its days, or of all.
    func command(for store: StoreKind?, days: Soak.Days? = nil) -> String {
        if self.isShort { return "make check-soak" }
        let stores = store.map { [$0] } ?? (self.goal == .soak ? self.stores : StoreKind.allCases)
        let words: [String?] = [
            "make \(self.goal)", store == .own ? "STORE=URL" : Self.argument("ONLY", choosing: stores),
            "SEED=\(self.seed)", "DURATION=\(self.duration)", Self.argument("WORK", choosing: self.workloads),
            self.onlyRestarts ? "FAULT=restarts" : Self.argument("FAULT", choosing: self.faults),
            Self.argument("CHANGE", choosing: self.changes),
            self.previous.map { "FROM=\($0)" } ?? Self.argument("PRESSURE", choosing: self.pressures)
                ?? Self.argument("DAYS", choosing: days.map { [$0] } ?? self.days),
        ]
        return words.compactMap { $0 }.joined(separator: " ")
    }

    /// Returns the argument that makes a choice, or `nil` if everything is chosen.
    private static func argument<Choice: RawRepresentable<String> & CaseIterable>(
        _ name: String,
        choosing chosen: [Choice]
    ) -> String? {
        chosen.count == Choice.allCases.count ? nil : "\(name)=\(chosen.map(\.rawValue).joined(separator: ","))"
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
