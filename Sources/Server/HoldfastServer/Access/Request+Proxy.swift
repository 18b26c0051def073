// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastAccess
import Hummingbird
import NIOCore

/// What shows that a proxy stands between a client and the server.
extension Request {
    /// The headers that browsers, HTTP libraries, Prometheus and tracers send themselves.
    ///
    /// Proxies give their headers any name, so every other header counts as the header of a proxy.
    private static let clientHeaders: Set = [
        "accept", "authorization", "cache-control", "connection", "cookie", "date", "expect", "from", "host",
        "http2-settings", "idempotency-key", "keep-alive", "pragma", "range", "te", "trailer", "transfer-encoding",
        "upgrade", "user-agent",
        // Browsers
        "available-dictionary", "device-memory", "dictionary-id", "dnt", "downlink", "dpr", "ect", "last-event-id",
        "origin", "priority", "purpose", "referer", "rtt", "save-data", "upgrade-insecure-requests", "viewport-width",
        "x-moz", "x-purpose", "x-requested-with",
        // Tools and tracers
        "b3", "baggage", "elastic-apm-traceparent", "newrelic", "postman-token", "request-context", "request-id",
        "sentry-trace", "traceparent", "tracestate", "uber-trace-id", "x-amzn-trace-id", "x-cloud-trace-context",
        "x-correlation-id", "x-request-id",
    ]
    /// The beginnings of further headers that clients send themselves.
    private static let clientHeaderPrefixes = [
        "accept-", "access-control-request-", "content-", "if-", "sec-", "x-b3-", "x-datadog-", "x-newrelic-",
        "x-prometheus-",
    ]

    /// The host that the request names, without brackets, and its port if it names one.
    var host: (name: String, port: Int?) {
        let authority = self.head.authority ?? ""
        if authority.contains(":"), let address = ListenAddress(authority) { return (address.host, address.port) }
        let hasBrackets = authority.hasPrefix("[") && authority.hasSuffix("]")
        return (hasBrackets ? String(authority.dropFirst().dropLast()) : authority, nil)
    }

    /// Describes what the headers or the connection show of a proxy; `nil` if they show nothing.
    func signOfProxy(over connection: ClientConnection?) -> String? {
        if connection?.speaksLikeProxy == true { return "HTTP/1.0 with Connection: close" }
        let unknown = self.headers.first { field in
            let name = field.name.canonicalName
            return !Self.clientHeaders.contains(name) && !Self.clientHeaderPrefixes.contains(where: name.hasPrefix)
        }
        return unknown.map { "the header \($0.name.rawName)" }
    }

    /// Whether the client itself has opened the connection.
    ///
    /// A TCP proxy changes no request, but its clients name its address. So the request must name the server's own
    /// address. A host name other than `localhost` can stand for either of them.
    func isDirect(over connection: ClientConnection?) -> Bool {
        guard let server = connection?.channel.localAddress, self.signOfProxy(over: connection) == nil else {
            return false
        }
        let host = self.host
        if ListenAddress.isLoopback(host.name) {
            return server.isLoopback && (host.port == nil || host.port == server.port)
        }
        return server.ip != nil && IPAddress(host.name) == server.ip && (host.port ?? 80) == server.port
    }
}

extension SocketAddress {
    /// The IP address; `nil` for a Unix socket.
    var ip: IPAddress? { self.ipAddress.flatMap { IPAddress($0) } }

    /// Whether this is an IP address that only this machine has.
    var isLoopback: Bool { self.ip.map { ListenAddress.isLoopback($0.description) } ?? false }
}
#endif
