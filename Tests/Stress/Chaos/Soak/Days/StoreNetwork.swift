// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting

/// The proxies between Holdfast and the servers of its store.
struct StoreNetwork: Sendable {
    let proxies: [FaultProxy]
    private let roundTrip: Duration

    init(to ports: [UInt16], roundTrip: Duration) throws {
        self.proxies = try ports.map { try FaultProxy(to: $0, isFramed: false) }
        self.roundTrip = roundTrip
        self.setLatency(adding: .zero)
    }

    /// Joins the ways to two stores that are equally far away.
    init(_ first: StoreNetwork, and second: StoreNetwork?) {
        self.proxies = first.proxies + (second?.proxies ?? [])
        self.roundTrip = first.roundTrip
    }

    var ports: [UInt16] { self.proxies.map(\.port) }

    /// Passes all messages, and lets each round trip take longer than usual.
    func setLatency(adding delay: Duration) {
        let oneWay = (self.roundTrip + delay) / 2
        for proxy in self.proxies {
            proxy.pass()
            if oneWay > .zero { proxy.slow(by: oneWay...oneWay) }
        }
    }
}
