// SPDX-License-Identifier: Apache-2.0

import Foundation

struct Report: Codable {}

func sendInvoice(_ number: Int) async throws {}
func buildReport(for month: String) async throws -> Report { placeholder() }
func cleanUp(before time: Date) async throws {}
func serveRequests() async throws {}
