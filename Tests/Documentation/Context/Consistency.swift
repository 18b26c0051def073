// SPDX-License-Identifier: Apache-2.0

import HoldfastCache

struct Database: Sendable {
    func price(_ name: String) async throws -> Int { placeholder() }
    func template(_ name: String) async throws -> String { placeholder() }
}

let caches: CacheService = placeholder()
let database = Database()
