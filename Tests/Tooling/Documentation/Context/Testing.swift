// SPDX-License-Identifier: Apache-2.0

import HoldfastKit

func addJobs(to holdfast: HoldfastService) throws {}
func invoiceCount() async throws -> Int { 1 }
