// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import CommandTestSupport
import HoldfastConsole
import Testing

extension TestDirectory {
    /// The top folder of the project.
    static let project = String(
        #filePath.dropLast("/Tests/Traits/Server/Server/Program/ServerScript.swift".count)
    )

    /// Runs a script as `script(_:store:)` does, and expects that it succeeds.
    ///
    /// `serve OPTION…` starts `holdfast-serve` on a free port, or on `$PORT`. `$S` is then its process id and `$U` its
    /// address, and its messages are in `serve.log`. `$PROJECT` is the top folder of the project. `fail TEXT` ends the
    /// script.
    func serverScript(
        _ script: String,
        store: String? = nil,
        sourceLocation: SourceLocation = #_sourceLocation
    ) async throws {
        let start = """
            export no_proxy='*' PROJECT='\(Self.project)' PATH=$PATH:/usr/sbin
            fail() { echo "$*" >&2; exit 1; }
            serve() {
                : >serve.log
                "$HOLDFAST-serve" --listen "127.0.0.1:${PORT:-0}" "$@" >>serve.log 2>&1 & S=$!
                await eval 'grep -q " is served at " serve.log || ! kill -0 $S'
                U=$(sed -n 's/.* is served at //p' serve.log)
                [ -n "$U" ] || exit 98
            }

            """
        // The sockets of NIO are inherited, so a connection of another test would stay open until the script ends.
        let closing = #"for fd in /proc/$$/fd/*; do fd=${fd##*/}; ((fd > 2)) && exec {fd}>&-; done; exec "$0" "$@""#
        let end = try await self.script(start + script, store: store, launcher: ["/bin/bash", "--norc", "-c", closing])
        #expect(end.status == 0, "\(self.text("said"))\n\(self.text("serve.log"))", sourceLocation: sourceLocation)
    }
}
#endif
