// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import ArgumentParser

/// The files for https.
struct TLSOptions: ParsableArguments {
    @Option(
        name: .long,
        help: ArgumentHelp("The certificate chain of the server, for https.", valueName: "pem"),
        completion: .file()
    )
    var tlsCertificate: String?
    @Option(name: .long, help: ArgumentHelp("Its private key.", valueName: "pem"), completion: .file())
    var tlsKey: String?
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The authorities whose certificates clients can use instead of tokens; --access names the certificates.",
            valueName: "pem"
        ),
        completion: .file()
    )
    var tlsClients: String?

    /// The options by the keys of their settings.
    var values: [String: String?] {
        ["tls.certificate": self.tlsCertificate, "tls.key": self.tlsKey, "tls.clients": self.tlsClients]
    }
}
#endif
