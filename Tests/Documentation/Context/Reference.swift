// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

struct Item: Codable, Sendable {}

func loadItem(_ id: Int) async throws -> Item { placeholder() }
func report() async throws {}
func write(fencedBy token: FencingToken) async throws {}
