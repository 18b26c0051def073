// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import HoldfastTesting

extension TestServer {
    /// Starts a `nats-server`; the environment variable `HOLDFAST_NATS_SERVER` selects another one than Debian's.
    package static func nats(_ arguments: [String] = [], program: String? = nil) async throws -> TestServer {
        let program = program ?? Self.programName("nats-server", unless: "HOLDFAST_NATS_SERVER")
        return try await TestServer(scheme: "nats") { port, directory in
            [program, "--addr", "127.0.0.1", "--port", "\(port)", "--store_dir", directory] + arguments
        }
    }

    /// Starts one `nats-server` of a cluster whose servers reach each other at `routes`, each `HOST:PORT`.
    package static func nats(_ number: Int, of routes: [String], arguments: [String] = []) async throws -> TestServer {
        let urls = routes.map { "nats://\($0)" }
        let cluster = ["--cluster_name", "c", "--cluster", urls[number], "--routes", urls.joined(separator: ",")]
        return try await Self.nats(["--name", "n\(number)"] + cluster + arguments)
    }

    /// Returns how many servers a `nats-server` announces to a new client.
    package func announcedServers() throws -> Int {
        let socket = try LoopbackSocket.connection(to: self.port)
        defer { close(socket) }
        let greeting = String(decoding: try FileDescriptor(borrowing: socket).readAvailable(), as: UTF8.self)
        return greeting.ranges(of: "127.0.0.1:").count
    }

    /// The start of a command line of `memcached`; `HOLDFAST_MEMCACHED_SERVER` selects another one than Debian's.
    package static var memcachedProgram: [String] {
        [Self.programName("memcached", unless: "HOLDFAST_MEMCACHED_SERVER")] + (geteuid() == 0 ? ["-u", "root"] : [])
    }

    /// Starts a `memcached`.
    ///
    /// - Parameters:
    ///   - arguments: Additional arguments, such as `["-m", "1"]`.
    ///   - users: The lines of the file of users (`user:password`).
    /// - Returns: The server.
    package static func memcached(_ arguments: [String] = [], users: [String] = []) async throws -> TestServer {
        try await TestServer(scheme: "memcached") { port, directory in
            let command = Self.memcachedProgram + ["-l", "127.0.0.1", "-p", "\(port)"] + arguments
            if users.isEmpty { return command }
            let path = "\(directory)/users"
            try Self.write(users.map { "\($0)\n" }.joined(), to: path)
            return command + ["-Y", path]
        }
    }
}
