// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCache
import HoldfastCore
import HoldfastRuntime
import Hummingbird

let holdfast: HoldfastService = placeholder()
var router: Router<BasicRequestContext> { placeholder() }

func changeStock(_ request: Request, _ context: some RequestContext) async throws -> HTTPResponse.Status { .ok }
func pay(_ request: Request, _ context: some RequestContext) async throws -> HTTPResponse.Status { .ok }
func accountID(of request: Request) throws -> String { "" }
func render(_ request: Request, _ context: some RequestContext) async throws -> String { placeholder() }
func report(for time: Date) async throws {}
