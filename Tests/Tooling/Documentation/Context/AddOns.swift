// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRuntime

struct Product: Codable, Sendable {}
struct Session: Codable, Sendable {}
enum PriceError: Error { case notPositive }

struct Source: Sendable {
    func product(_ id: Int) async throws -> Product { placeholder() }
    func take(_ amount: Int, of id: Int, fencedBy token: FencingToken) async throws {}
}

let database = Source()
let holdfast: HoldfastService = placeholder()
