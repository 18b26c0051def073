// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRuntime

struct Product: Codable, Sendable {
    var name = ""

    func discounted() -> Product { self }
}

struct Response: Sendable {
    var status = 200
    var maxAge: Duration?
    var entityTag: String?
    var body = ""
}

struct Client: Sendable {
    func get(_ path: String, ifNoneMatch entityTag: String?) async throws -> Response { placeholder() }
}

struct Source: Sendable {
    func product(_ id: Int) async throws -> Product { placeholder() }
    func products(_ ids: [Int]) async throws -> [Int: Product] { placeholder() }
}

let database = Source()
let client = Client()
let holdfast: HoldfastService = placeholder()
let products: LoadingCache<Int, Product> = placeholder()

func serveRequests() async throws {}
