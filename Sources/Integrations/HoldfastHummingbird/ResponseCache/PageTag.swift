// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastWeb
import Hummingbird

/// The tag that all responses for one path have, whatever their query and their variant are.
struct PageTag {
    private let request: Request
    private let host: String
    private let separatesHosts: Bool

    /// Prepares the tags for a request.
    init(for request: Request, configuration: ResponseCacheConfiguration) {
        self.request = request
        self.host = Self.host(of: (request.head.authority ?? "")[...])
        self.separatesHosts = configuration.separatesHosts
    }

    /// The tag of the requested page.
    var name: String { self.name(of: self.request.uri.path) }

    /// Returns the tags of the pages that the request has changed (RFC 9111, section 4.4).
    ///
    /// - Parameter response: The response to the request.
    /// - Returns: The tags; none for a safe method or an error.
    func changed(by response: HTTPResponse) -> Set<String> {
        guard ![.get, .head, .options, .trace].contains(self.request.method), response.status.code < 400 else {
            return []
        }
        let references = response.headerFields[values: .location] + response.headerFields[values: .contentLocation]
        return Set(references.compactMap { self.path(of: $0) }.map { self.name(of: $0) } + [self.name])
    }

    /// Returns the same tag for all forms of a path that a router may treat alike.
    private func name(of path: String) -> String {
        var segments: [String] = []
        for segment in path.split(separator: "/").map({ QueryItems.decode($0).lowercased() }) where segment != "." {
            if segment == ".." { _ = segments.popLast() } else { segments.append(segment) }
        }
        return Site.tag(of: [self.separatesHosts ? self.host : ""] + segments)
    }

    /// Returns the path of a URL that may be relative to the request, or `nil` if it belongs to another host.
    private func path(of reference: String) -> String? {
        let text = reference.prefix { $0 != "?" && $0 != "#" }
        let scheme = text.prefix { $0 != "/" }
        let rest = text[scheme.endIndex...]
        if rest.hasPrefix("//"), scheme.isEmpty || scheme.hasSuffix(":") {
            let authority = rest.dropFirst(2).prefix { $0 != "/" }
            let own = [self.host] + self.request.headers[values: .forwardedHost].map { Self.host(of: $0[...]) }
            return own.contains(Self.host(of: authority)) ? String(rest[authority.endIndex...]) : nil
        }
        guard !text.hasPrefix("/") else { return String(text) }
        let base = self.request.uri.path
        return "\(base.hasSuffix("/") || text.isEmpty ? base : "\(base)/..")/\(text)"
    }

    /// Returns a host without its port, because the processes of one service can listen on different ports.
    private static func host(of authority: Substring) -> String {
        let end = authority.hasSuffix("]") ? nil : authority.lastIndex(of: ":")
        return authority[..<(end ?? authority.endIndex)].lowercased()
    }
}
#endif
