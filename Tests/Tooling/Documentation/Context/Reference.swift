// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore

struct Item: Codable, Sendable {}

func loadItem(_ id: Int) async throws -> Item { placeholder() }
func report() async throws {}
func write(fencedBy token: FencingToken) async throws {}
func serveRequests() async throws {}

let caches: CacheService = placeholder()
let items: LoadingCache<Int, Item> = placeholder()
