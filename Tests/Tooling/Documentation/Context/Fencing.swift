// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastHummingbird
import HoldfastKit
import Hummingbird

struct Database: Sendable {
    func transaction<Result>(_ body: (Database) async throws -> Result) async throws -> Result { try await body(self) }
    func execute(_ statement: String, _ values: any Encodable & Sendable...) async throws {}
}

struct Message { let id: String }

func accountID(of request: Request) throws -> String { placeholder() }
func book(_ request: Request, on sql: Database) async throws -> Response { placeholder() }
func unbilledCustomers(at time: Date, limit: Int, on sql: Database) async throws -> [Int] { placeholder() }

let message: Message = placeholder()
var router: Router<BasicRequestContext> { placeholder() }
let database = Database()
let holdfast: HoldfastService = placeholder()
