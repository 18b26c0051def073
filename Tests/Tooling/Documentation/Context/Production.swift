// SPDX-License-Identifier: Apache-2.0

import HoldfastKit

let holdfast: HoldfastService = placeholder()
