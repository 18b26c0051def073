// SPDX-License-Identifier: Apache-2.0

import HoldfastKit

let holdfast: HoldfastService = placeholder()
let id = 42

func importShard() async throws {}
func rebalance(_ addresses: [String]) async {}
func step() async throws {}
func upload() async throws {}

struct SeatTaken: Error {}

struct Cart: Sendable {
    func save(_ seats: Reservation) async throws {}
    func load() async throws -> Reservation { placeholder() }
}

let cart = Cart()

func book(_ seats: [Resource]) async throws {}
