// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastKit
import ServiceLifecycle

let server: any Service = placeholder()
let holdfast: HoldfastService = placeholder()

func report(for time: Date, fencedBy token: FencingToken) async throws {}
func schedule(fencedBy token: FencingToken) async throws {}
