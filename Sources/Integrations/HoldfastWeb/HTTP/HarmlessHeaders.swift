// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
/// The request headers that browsers, proxies, CDNs and tracers add by themselves, and that name no user or tenant.
///
/// A response that depends on one of them says so in `Vary`.
enum HarmlessHeaders {
    /// What the cache answers itself, and what describes a connection.
    private static let transport = [
        "cache-control", "pragma", "if-none-match", "if-modified-since", "range", "connection", "keep-alive",
        "proxy-connection", "te", "content-length", "priority", "early-data", "alt-used",
    ]

    private static let browsers = [
        "user-agent", "referer", "accept", "accept-charset", "accept-encoding", "accept-language", "dnt", "sec-gpc",
        "upgrade-insecure-requests", "purpose", "sec-purpose", "sec-speculation-tags",
    ]

    /// Where the client is.
    private static let addresses = [
        "x-forwarded-for", "x-original-forwarded-for", "x-real-ip", "client-ip", "x-client-ip", "x-client-port",
        "true-client-ip", "x-envoy-external-address", "cf-connecting-ip", "cf-connecting-ipv6", "cf-pseudo-ipv4",
        "cf-ipcountry", "cloudfront-viewer-address", "fastly-client-ip", "fastly-temp-xff", "x-azure-clientip",
        "x-azure-socketip", "do-connecting-ip", "fly-client-ip", "x-nf-client-connection-ip", "x-vercel-forwarded-for",
    ]

    /// Which way a request has taken, and when.
    private static let proxies = [
        "via", "cdn-loop", "x-forwarded-server", "x-request-start", "x-queue-start", "connect-time", "total-route-time",
        "x-timer", "x-envoy-attempt-count", "x-envoy-decorator-operation", "x-envoy-expected-rq-timeout-ms",
        "cf-visitor", "fastly-client", "fastly-ff", "fastly-orig-accept-encoding", "fastly-ssl", "akamai-origin-hop",
        "x-akamai-config-log-detail", "x-azure-requestchain", "x-azure-requestchainv2",
    ]

    /// The numbers that proxies give to requests.
    private static let requestIDs = [
        "x-request-id", "request-id", "x-correlation-id", "x-unique-id", "x-varnish", "x-kong-request-id", "cf-ray",
        "akamai-grn", "x-amz-cf-id", "x-azure-ref", "x-appgw-trace-id", "x-arr-log-id", "fly-request-id",
        "x-nf-request-id", "x-railway-request-id", "rndr-id", "x-vercel-id",
    ]

    private static let tracers = [
        "x-trace-id", "traceparent", "tracestate", "b3", "uber-trace-id", "grpc-trace-bin", "x-amzn-trace-id",
        "x-cloud-trace-context", "request-context", "sentry-trace", "newrelic", "x-newrelic-id",
        "x-newrelic-transaction", "elastic-apm-traceparent", "x-dynatrace", "sw8", "x-ot-span-context",
    ]

    private static let names = Set(transport + browsers + addresses + proxies + requestIDs + tracers)
    private static let prefixes = ["sec-fetch-", "sec-ch-ua", "x-b3-", "x-datadog-", "x-instana-", "ot-tracer-"]

    /// The first media types of clients that take a page, or what a page loads, in any form.
    private static let usualTypes = ["text/html", "*/*", "image/", "text/css"]

    /// Returns the part of a header that a response can depend on, or `nil` if there is none.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - name: The name in lower case.
    /// - Returns: The whole value of any header that is not listed.
    static func significantPart(of value: String, named name: String) -> String? {
        switch name {
        // A client that prefers JSON to a page must get JSON.
        case "accept": Self.usualTypes.contains(where: value.hasPrefix) ? nil : value
        // The other parameters are the addresses of the client and the proxy.
        case "forwarded":
            Self.join(value.lowercased().split { ",; ".contains($0) }.filter(Self.isSiteParameter))
        // Applications put tenants and users there, and Sentry describes its trace.
        case "baggage": Self.join(HTTPList.split(value).filter { !$0.hasPrefix("sentry-") })
        default: Self.names.contains(name) || Self.prefixes.contains(where: name.hasPrefix) ? nil : value
        }
    }

    private static func isSiteParameter(_ parameter: Substring) -> Bool {
        !parameter.hasPrefix("for=") && !parameter.hasPrefix("by=")
    }

    private static func join(_ members: [Substring]) -> String? {
        members.isEmpty ? nil : members.joined(separator: ",")
    }
}
#endif
