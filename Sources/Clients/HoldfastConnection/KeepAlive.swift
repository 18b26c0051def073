// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import NIOCore
package import NIOPosix

/// The probes of TCP, which detect a dead server and keep firewalls from forgetting an idle connection.
package enum KeepAlive {
    /// The default time of silence before the first probe; that of the kernel is two hours.
    package static let standard: Duration = .seconds(30)
    /// The range of that time.
    package static let range: ClosedRange<Duration> = .seconds(1) ... .seconds(7200)
}

extension ClientBootstrap {
    /// Sends three probes, at most 10 s apart, after a time of silence; none for `nil`.
    package func keepingAlive(after idle: Duration?) -> ClientBootstrap {
        guard let seconds = idle.map({ Int(($0.millisecondsRoundedUp + 999) / 1000) }) else { return self }
        #if canImport(Darwin)
        let idleOption = TCP_KEEPALIVE
        #else
        let idleOption = TCP_KEEPIDLE
        #endif
        return self.channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(.tcpOption(.init(rawValue: idleOption)), value: .init(seconds))
            .channelOption(.tcpOption(.init(rawValue: TCP_KEEPINTVL)), value: .init(min(seconds, 10)))
            .channelOption(.tcpOption(.init(rawValue: TCP_KEEPCNT)), value: 3)
    }
}
