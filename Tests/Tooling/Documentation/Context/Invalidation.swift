// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastCache
import HoldfastRuntime

struct Product: Codable, Sendable {
    var name = ""
    var brand = ""
}

struct Article: Codable, Identifiable, FetchableRecord, PersistableRecord {
    var id: Int64
    var title: String
}

struct Template: Sendable {
    init(compiling name: String) async throws {}
}

struct Source: Sendable {
    func product(_ id: Int) async throws -> Product { placeholder() }
    func revenue(ofShop id: Int) async throws -> Int { placeholder() }
    func importOrders(ofShop id: Int) async throws {}
}

let database = Source()
let holdfast: HoldfastService = placeholder()
let pages: LoadingCache<Int, String> = placeholder()
let products: LoadingCache<Int, Product> = placeholder()
let prices: LoadingCache<String, Int> = placeholder()
