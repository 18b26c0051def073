// SPDX-License-Identifier: Apache-2.0

import HoldfastKit

try await withHoldfast(url: "memory:") { holdfast in
    for tenant in ["acme", "birch"] {
        try holdfast.schedule("tenants/\(tenant)/settle", every: .interval(.seconds(1))) { _ in
            print("settles", tenant)
        }
    }
    try await Task.sleep(for: .seconds(2))

    try await holdfast.unschedule("tenants/birch/settle")
    print("birch has left")
    try await Task.sleep(for: .seconds(2))
}
