// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastSystem
import HTTPTypes
import NIOCore

/// The health of a process.
///
/// As an HTTP response, it has status 503 if ``status`` is ``Status/fail``, and status 200 otherwise. The format is
/// `application/health+json`.
///
/// Source: draft-inadarei-api-health-check.
public struct HealthReport: Codable, Sendable, Hashable {
    /// The result of a check.
    public enum Status: String, Codable, Sendable, Hashable, CaseIterable {
        /// The component works.
        case pass
        /// The component works with restrictions.
        case warn
        /// The component does not work.
        case fail

        /// Returns the more serious of two results.
        func joined(with other: Status) -> Status {
            let order = Self.allCases
            return (order.firstIndex(of: self) ?? 0) < (order.firstIndex(of: other) ?? 0) ? other : self
        }
    }

    /// The check of one component.
    public struct Check: Codable, Sendable, Hashable {
        /// The result of the check.
        public var status: Status
        /// The reason, or `nil` if the component works.
        ///
        /// It contains no names of servers, resources or keys.
        public var output: String?

        /// Creates a result.
        public init(status: Status, output: String? = nil) {
            self.status = status
            self.output = output
        }
    }

    /// The most serious result of all checks.
    public var status: Status
    /// The checks by the name of the component.
    ///
    /// Each component has one check.
    public var checks: [String: [Check]]

    /// Creates a report.
    ///
    /// - Parameter checks: The checks by the name of the component.
    public init(_ checks: [String: Check] = [:]) {
        self.status = checks.values.reduce(.pass) { $0.joined(with: $1.status) }
        self.checks = checks.mapValues { [$0] }
    }

    /// Encodes the report as a response that caches must not store.
    package func response<Response: WebResponse>() throws -> Response {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys]
        let head = HTTPResponse(
            status: self.status == .fail ? .serviceUnavailable : .ok,
            headerFields: [.contentType: "application/health+json", .cacheControl: "no-store"]
        )
        return .kept(head, body: ByteBuffer(bytes: try encoder.encode(self)))
    }
}
#endif
