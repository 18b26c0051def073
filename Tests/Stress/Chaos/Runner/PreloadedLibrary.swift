// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting

/// The library `preload.c`, which gives the processes that load it a name server and a slow disk.
struct PreloadedLibrary {
    /// The one name that it resolves.
    static let hostName = "store.test"

    private let directory: String

    /// Compiles the library into a directory.
    init(in directory: String) async throws {
        self.directory = directory
        let source = "\(#filePath.dropLast("Runner/PreloadedLibrary.swift".count))Preload/preload.c"
        try await ChildProcess.shell("clang -shared -fPIC -o \(directory)/preload.so '\(source)'")
    }

    /// The variables with which a process loads the library, as `NAME=VALUE`.
    var environment: [String] { ["LD_PRELOAD=\(self.directory)/preload.so", "HOLDFAST_PRELOAD=\(self.directory)"] }

    /// Gives the name one address for each port of a host.
    func resolveName(to ports: [UInt16], at host: String = "127.0.0.1") throws {
        try self.write(ports.map { "\(host) \($0)\n" }.joined(), to: "addresses")
    }

    func setFlushTime(_ time: Duration) throws { try self.write("\(time.millisecondsRoundedUp)", to: "flush") }

    private func write(_ text: String, to name: String) throws {
        try text.write(toFile: "\(self.directory)/\(name)", atomically: true, encoding: .utf8)
    }
}
