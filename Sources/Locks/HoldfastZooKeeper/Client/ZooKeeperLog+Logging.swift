// SPDX-License-Identifier: Apache-2.0

public import Logging

extension ZooKeeperLog {
    /// Passes log messages of the client library to a logger, with `zookeeper` in their metadata.
    ///
    /// - Parameters:
    ///   - logger: The logger that receives the messages.
    ///   - level: The least severe level to pass on.
    public static func forward(to logger: Logger, upTo level: Level = .warning) {
        Self.observe(upTo: level) { level, text in
            let logLevel: Logger.Level =
                switch level {
                case .error: .error
                case .warning: .warning
                case .info: .info
                }
            logger.log(level: logLevel, "\(text)", metadata: ["component": "zookeeper"])
        }
    }
}
