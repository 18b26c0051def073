// SPDX-License-Identifier: Apache-2.0

import ServiceLifecycle

let server: any Service = placeholder()
let database: any Service = placeholder()
