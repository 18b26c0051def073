// SPDX-License-Identifier: Apache-2.0

import Fluent
import FluentPostgresDriver
import Foundation

/// Returns Fluent's settings for a URL, with the certificates of its `sslrootcert`, which Fluent would ignore.
func postgres(at url: String) throws -> DatabaseConfigurationFactory {
    var configuration = try SQLPostgresConfiguration(url: url)
    let file = URLComponents(string: url)?.queryItems?.last { $0.name == "sslrootcert" }?.value
    if let file, file != "system", configuration.coreConfiguration.tls.isAllowed {
        var tls = TLSConfiguration.makeClientConfiguration()
        tls.trustRoots = .file(file)
        let context = try NIOSSLContext(configuration: tls)
        let isRequired = configuration.coreConfiguration.tls.isEnforced
        configuration.coreConfiguration.tls = isRequired ? .require(context) : .prefer(context)
    }
    return .postgres(configuration: configuration)
}
