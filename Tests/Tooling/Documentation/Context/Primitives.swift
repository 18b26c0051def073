// SPDX-License-Identifier: Apache-2.0

import HoldfastKit

let holdfast: HoldfastService = placeholder()
let id = 42

func importShard() async throws {}
func rebalance(_ addresses: [String]) async {}
func step() async throws {}
func upload() async throws {}
