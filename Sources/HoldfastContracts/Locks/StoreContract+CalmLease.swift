// SPDX-License-Identifier: Apache-2.0

extension StoreContract.Case {
    /// The length of leases that run out in this case on a store in real time: each step has seconds for itself.
    package var calmLease: Duration {
        // These renew a lease again and again after half of its length.
        let renewing = [
            "A renewal keeps the lock beyond its first lease",
            "An acquire that is sent again renews the lease",
        ]
        return renewing.contains(self.description) ? .seconds(15) : .seconds(5)
    }
}
