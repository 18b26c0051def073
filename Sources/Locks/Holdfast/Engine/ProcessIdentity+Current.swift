// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastSystem

extension ProcessIdentity {
    /// Returns the identity of this process.
    ///
    /// - Parameters:
    ///   - instance: A random number for the lock service.
    ///   - program: The name of the program, or `nil` for the last path component of the first argument.
    /// - Returns: The identity. The host is `unknown` and the start time 0 if the system does not provide them.
    public static func current(instance: UInt64, program: String? = nil) -> ProcessIdentity {
        ProcessIdentity(
            instance: instance,
            host: hostName(),
            pid: getpid(),
            started: UInt64(clamping: ProcessStatus.own?.started ?? 0),
            program: program ?? programName()
        )
    }

    private static func programName() -> String {
        let path = CommandLine.arguments.first ?? ""
        return path.split(separator: "/").last.map(String.init) ?? "unknown"
    }

    private static func hostName() -> String {
        var buffer = [CChar](repeating: 0, count: 256)
        guard unsafe gethostname(&buffer, buffer.count - 1) == 0 else { return "unknown" }
        return String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
