// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit

struct Forecast: Codable, Sendable {}

let holdfast: HoldfastService = placeholder()

func computeForecast(_ id: Int) async throws -> Forecast { placeholder() }
func report(for time: Date) async throws {}
