// SPDX-License-Identifier: Apache-2.0

import HoldfastKit

struct Product: Sendable {}

struct Ledger: Sendable {
    func write(_ total: Int, fencedBy token: FencingToken) async throws {}
}

let files: [String] = []
let ledger = Ledger()

func addUp() async throws -> Int { placeholder() }
func convert(_ file: String) {}
func isStale() async throws -> Bool { placeholder() }
func loadProducts() async throws -> [Product] { placeholder() }
func read() async throws {}
func report() async throws {}
func transfer(fencedBy token: FencingToken?) async throws {}
func upload() async throws {}
func write(fencedBy token: FencingToken) async throws {}

struct SeatTaken: Error {}

struct Cart: Sendable {
    func save(_ seats: Reservation) async throws {}
    func load() async throws -> Reservation { placeholder() }
}

let cart = Cart()

func book(_ seats: [Resource]) async throws {}

let stock: LoadingCache<Int, Int> = placeholder()
