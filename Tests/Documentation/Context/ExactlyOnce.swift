// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit

struct Database: Sendable {
    func transaction(_ body: (Database) async throws -> Void) async throws {}
    func execute(_ statement: String, _ values: any Encodable & Sendable...) async throws {}
}

let database = Database()
let holdfast: HoldfastService = placeholder()
