// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRuntime

struct Product: Codable, Sendable { var name = "" }

struct Source: Sendable {
    func products(_ ids: [Int]) async throws -> [Int: Product] { placeholder() }
}

func serveRequests() async throws {}

let database = Source()
let holdfast: HoldfastService = placeholder()
let products: LoadingCache<Int, Product> = placeholder()
