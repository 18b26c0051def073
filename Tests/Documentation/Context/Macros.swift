// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

struct Product: Codable, Sendable { var name = "" }

struct Source: Sendable {
    func product(_ id: Int) async throws -> Product { placeholder() }
    func take(_ amount: Int, of id: Int, fencedBy token: FencingToken) async throws {}
}

let database = Source()
