// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastWeb
import Hummingbird
import NIOCore

/// The page, which is put together from the files in `Page`, so that it is one answer behind any path prefix.
enum DashboardPage {
    /// The scripts; each uses those before it, and the last one starts the page.
    private static let scripts = [
        PackageResources.elements_js, PackageResources.server_js, PackageResources.drawings_js,
        PackageResources.overview_js, PackageResources.locks_js, PackageResources.jobs_js, PackageResources.caches_js,
        PackageResources.profile_js, PackageResources.tokens_js, PackageResources.navigation_js,
    ]

    /// The text between the places of the nonce.
    private static let parts = String(decoding: PackageResources.dashboard_html, as: UTF8.self)
        .replacing("/* STYLE */", with: String(decoding: PackageResources.dashboard_css, as: UTF8.self))
        .replacing("/* SCRIPTS */", with: String(decoding: Self.scripts.joined(), as: UTF8.self))
        .split(separator: "NONCE")

    /// The page, which may run only its own script and connect only to its own server.
    static func response() -> Response {
        var random = SystemRandomNumberGenerator()
        let nonce = (0..<4).map { _ in String(random.next() as UInt64, radix: 36) }.joined()
        let policy = """
            default-src 'none'; script-src 'nonce-\(nonce)'; style-src 'nonce-\(nonce)'; connect-src 'self'; \
            base-uri 'none'; form-action 'none'; frame-ancestors 'self'
            """
        return Response(
            status: .ok,
            headers: [
                .contentType: "text/html; charset=utf-8", .cacheControl: "no-store", .contentSecurityPolicy: policy,
                .xContentTypeOptions: "nosniff",
            ],
            body: ResponseBody(byteBuffer: ByteBuffer(string: Self.parts.joined(separator: nonce)))
        )
    }
}
#endif
