// SPDX-License-Identifier: Apache-2.0

import Vapor

struct Report: Content {}

extension Abort { init(_ status: HTTPResponseStatus) { self = placeholder() } }

let app: Application = placeholder()
let id = 7

func runImport(_ id: Int) async throws {}
func cleanUp(on app: Application) async throws {}
func buildReport(for month: String) async throws -> Report { placeholder() }
