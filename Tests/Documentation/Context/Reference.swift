// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

struct Product: Codable, Sendable {}

func loadProduct(_ id: Int) async throws -> Product { placeholder() }
func report() async throws {}
func write(fencedBy token: FencingToken) async throws {}
