// SPDX-License-Identifier: Apache-2.0

import HoldfastCache

struct Product: Codable, Sendable {}
struct Session: Codable, Sendable {}
enum PriceError: Error { case notPositive }

let holdfast: HoldfastService = placeholder()
