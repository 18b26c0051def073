// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem
import NIOCore

/// The configuration of a client on a ``Connection``, whose settings for TLS and keep-alive are read and checked here.
package protocol TransportConfiguration {
    associatedtype Failure: Error

    /// The scheme of URLs with TLS.
    static var secureScheme: String { get }

    var tls: TLSSettings? { get set }
    var secure: ConnectionOptions.Secure? { get }
    var keepAlive: Duration? { get set }
    var timeout: Duration { get }

    /// Returns an error for an address or setting that cannot be used.
    static func invalid(_ reason: String) -> Failure
}

extension TransportConfiguration {
    /// Whether connections use TLS.
    package var isSecured: Bool { self.tls != nil || self.secure != nil }

    /// Reads a setting of a URL that is none of the client's own, which `others` lists for the error.
    package mutating func read(transport setting: URLSetting, others: String) throws(Failure) {
        let (name, value) = (setting.name, setting.value)
        if name == "keepalive" {
            // A text that is no duration is reported like one that is out of range.
            self.keepAlive = value == "off" ? nil : URLText.duration(value) ?? .zero
            return
        }
        guard TLSSettings.names.contains(name) else {
            throw Self.invalid(
                "it has an unknown setting; there are \(others), timeout, keepalive, and with \(Self.secureScheme):// "
                    + "ca, cert, key, sni and verify"
            )
        }
        guard var tls = self.tls else { throw Self.invalid("\(name)= is for TLS; write \(Self.secureScheme)://") }
        do {
            try tls.read(name, value: value)
        } catch {
            throw Self.invalid(error.description)
        }
        self.tls = tls
    }

    /// Checks the settings for TLS and keep-alive, without reading files.
    package func checkTransport() throws(Failure) {
        guard self.keepAlive.map(KeepAlive.range.contains) ?? true else {
            throw Self.invalid("keepalive must be off, or from 1s to 2h")
        }
        guard let tls = self.tls else { return }
        guard self.secure == nil else { throw Self.invalid("it has both `tls` and `secure`; set only one") }
        guard tls.keyFile == nil || tls.certificateFile != nil else { throw Self.invalid("key= needs cert=") }
    }

    /// Reads the files for TLS, and returns the function that adds it to a connection; `nil` without TLS.
    package func securing() throws(Failure) -> ConnectionOptions.Secure? {
        guard let tls = self.tls else { return self.secure }
        do throws(TLSProblem) {
            let context = try TLSContext(tls)
            return { try context.secure($0, host: $1) }
        } catch {
            throw Self.invalid(error.description)
        }
    }

    /// Reads the files for TLS, and returns the options of a connection to one of several servers.
    package func connectionOptions(for servers: [ConnectionOptions.Address]) throws(Failure) -> ConnectionOptions {
        var options = ConnectionOptions(servers: servers, timeout: self.timeout, secure: try self.securing())
        options.keepAlive = self.keepAlive
        return options
    }
}
