// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRuntime

struct Order: Codable, Sendable {}

struct OrderWriter: CacheWriter {
    func write(_ changes: [CacheChange<Int, Order>]) async throws {}
}

struct Source: Sendable {
    func order(_ id: Int) async throws -> Order { Order() }
    func upsert(_ id: Int, _ order: Order?, ifOlderThan version: UInt64) async throws {}
    func views(of page: String) async throws -> Int { 0 }
    func saveViews(_ change: CacheChange<String, Int>) async throws {}
    func upsertAll(_ changes: [CacheChange<Int, Order>]) async throws {}
}

let database = Source()
let holdfast: HoldfastService = placeholder()
let order = Order()
let orders: LoadingCache<Int, Order> = placeholder()
