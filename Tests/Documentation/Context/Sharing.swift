// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRuntime

struct Template: Sendable {
    init(compiling name: String) async throws {}
}

struct Source: Sendable {
    func price(_ name: String) async throws -> Int { placeholder() }
}

let supplier = Source()
let holdfast: HoldfastService = placeholder()
let prices: LoadingCache<String, Int> = placeholder()
