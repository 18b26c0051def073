// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastPrometheus
import Hummingbird
import Logging

struct Product: Sendable {}

struct Database: Sendable {
    func product(_ id: Int) async throws -> Product { placeholder() }
    func take(_ amount: Int, of id: Int, fencedBy token: FencingToken) async throws {}
}

let database = Database()
let logger = Logger(label: "samples")
let metrics = PrometheusMetrics()

func changeOrder(_ request: Request, _ context: some RequestContext) async throws -> HTTPResponse.Status { .ok }
func pay(_ request: Request, _ context: some RequestContext) async throws -> HTTPResponse.Status { .ok }
func accountID(of request: Request) throws -> String { "" }
func render(_ request: Request, _ context: some RequestContext) async throws -> ResponseBody { placeholder() }
func report(for time: Date, fencedBy token: FencingToken) async throws {}
