// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit

struct Product: Codable, Sendable {}

let holdfast: HoldfastService = placeholder()

func loadProduct(_ id: Int) async throws -> Product { placeholder() }
func report(for time: Date) async throws {}
