// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRuntime

let holdfast: HoldfastService = placeholder()
