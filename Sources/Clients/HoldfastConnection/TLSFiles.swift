// SPDX-License-Identifier: Apache-2.0

#if TLS
import HoldfastSystem
import NIOSSL

/// The contents of the files that ``TLSSettings`` name, at one time.
struct TLSFiles: Equatable {
    private struct File: Equatable {
        let path: String
        /// The name of its setting in a URL.
        let setting: String
        private var bytes: [UInt8] = []

        init(_ path: String, setting: String, waits: Bool) throws(TLSProblem) {
            (self.path, self.setting) = (path, setting)
            let file = try? FileDescriptor(
                opening: path,
                flags: O_RDONLY | (waits ? 0 : O_NONBLOCK),
                followsLinks: true
            )
            // PEM is ASCII, so this removes byte order marks, and turns UTF-16 into it.
            self.bytes = (try? file?.readToEnd(limit: 16 << 20))?.filter { (1..<0x80).contains($0) } ?? []
            if self.bytes.isEmpty { throw self.problem }
        }

        private var problem: TLSProblem {
            TLSProblem(description: "\(self.setting)= names a file that is missing or no PEM file: \(self.path)")
        }

        func parsed<Result>(by parse: ([UInt8]) throws -> Result) throws(TLSProblem) -> Result {
            do { return try parse(self.bytes) } catch { throw self.problem }
        }
    }

    private var authorities: File?
    private var certificates: File?
    private var key: File?

    /// Reads the files; `waits` says whether to wait for the writer of a pipe, which an event loop must not do.
    init(of settings: TLSSettings, waits: Bool) throws(TLSProblem) {
        if let path = settings.authorityFile { self.authorities = try File(path, setting: "ca", waits: waits) }
        guard let path = settings.certificateFile else { return }
        self.certificates = try File(path, setting: "cert", waits: waits)
        self.key = try File(settings.keyFile ?? path, setting: "key", waits: waits)
    }

    /// Creates a context for clients with these certificates.
    func context(verifying verification: CertificateVerification) throws(TLSProblem) -> NIOSSLContext {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        configuration.certificateVerification = verification
        if let authorities = self.authorities {
            configuration.trustRoots = .certificates(try authorities.parsed(by: NIOSSLCertificate.fromPEMBytes))
        }
        if let certificates = self.certificates, let key = self.key {
            let chain = try certificates.parsed(by: NIOSSLCertificate.fromPEMBytes)
            configuration.certificateChain = chain.map { .certificate($0) }
            configuration.privateKey = .privateKey(try key.parsed { try NIOSSLPrivateKey(bytes: $0, format: .pem) })
        }
        do {
            return try NIOSSLContext(configuration: configuration)
        } catch {
            throw TLSProblem(description: "the certificate and the key cannot be used together (\(error))")
        }
    }
}
#endif
