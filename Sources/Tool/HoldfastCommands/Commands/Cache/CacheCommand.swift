// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastSystem

/// `holdfast cache`.
package struct CacheCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "cache",
        abstract: "Read and change the entries of shared caches.",
        discussion: """
            Examples:
              holdfast cache stats
              holdfast cache ls products
              holdfast cache get products 42
              holdfast cache explain products 42
              holdfast cache invalidate products --tag shop/7

            The stores that keep caches:
            \(StoreKind.with(.caches).table)

            Running services are notified of each change at once; with Memcached and Hazelcast, \
            name their bus with --bus. Use the URL of the services, with their prefix. The commands do not reach a \
            cache that is shared with Python.
            """,
        subcommands: [
            CacheGetCommand.self, CacheSetCommand.self, CacheRemoveCommand.self, CacheInvalidateCommand.self,
            CacheInvalidateTableCommand.self,
            CacheListCommand.self, CacheStatsCommand.self, CacheExplainCommand.self, CacheWarmCommand.self,
            CacheTrainCommand.self,
        ]
    )

    /// Advice for a key or value that the parser took for an option, because it is a negative number.
    ///
    /// - Parameter arguments: The arguments of the program.
    /// - Returns: The advice; `nil` if there is no negative number.
    static func hint(for arguments: [String]) -> String? {
        guard arguments.first == "cache", arguments.count > 1, !arguments.contains("--"),
            let number = arguments.first(where: { $0.wholeMatch(of: /-[0-9][0-9.]*/) != nil })
        else { return nil }
        return
            "write values that begin with - after all options and --, as in: holdfast cache \(arguments[1]) NAME -- \(number)"
    }

    /// Creates the command for the argument parser.
    package init() {}
}
