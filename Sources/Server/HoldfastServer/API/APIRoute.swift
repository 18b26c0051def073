// SPDX-License-Identifier: Apache-2.0

/// The routes of the API, which `openapi.yaml` describes.
enum APIRoute: String, CaseIterable, Sendable {
    case acquire = "POST /locks/acquire"
    case hold = "POST /locks/hold"
    case revoke = "POST /locks/revoke"
    case renew = "POST /holds/renew"
    case release = "POST /holds/release"
    case convert = "POST /holds/convert"
    case list = "GET /locks"
    case why = "GET /locks/why"
    case leader = "GET /locks/leader"
    case events = "GET /events"
    case description = "GET /openapi.yaml"

    private var words: [Substring] { self.rawValue.split(separator: " ") }

    /// The HTTP method.
    var method: String { String(self.words[0]) }
    /// The path below that of the API.
    var path: String { String(self.words[1]) }

    /// The method, and HEAD beside GET.
    var methods: [String] { self.method == "GET" ? ["GET", "HEAD"] : [self.method] }

    /// Whether a limit for the number of requests applies.
    ///
    /// Renewals and releases are never limited, because a refused one could cost a lock.
    var isLimited: Bool {
        switch self {
        case .acquire, .hold, .revoke, .list, .why, .leader, .events: true
        case .renew, .release, .convert, .description: false
        }
    }
}
