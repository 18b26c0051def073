// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import Foundation
import Holdfast
import HoldfastConsole
import HoldfastCore
import Testing

/// Root works on the files of a service, whose user is 61001.
@Suite(.timeLimit(.minutes(15)), .enabled(if: geteuid() == 0, "only root can act for several users"))
struct FileOwnerTests {
    private static let start = """
        chmod 711 $D; mkdir $D/own; chown 61001:62000 $D/own
        service() { setpriv --reuid=61001 --regid=62000 --clear-groups "$HOLDFAST" "$@"; }

        """

    @Test func `a grant keeps its owner, its mode and its link`() async throws {
        let end = try await TestDirectory().shell(
            """
            "$HOLDFAST" acquire job --lease 10m --grant $D/grant || exit 1
            chown 61001:62000 $D/grant; chmod 400 $D/grant; ln -s grant $D/link
            "$HOLDFAST" renew --grant $D/link > /dev/null || exit 2
            [ -L $D/link ] && [ $(stat -c %u:%g:%a $D/grant) = 61001:62000:400 ] || exit 3
            """
        )
        #expect(end == .exited(0))
    }

    @Test func `an owner outside the group of its grant can renew it`() async throws {
        let end = try await TestDirectory().shell(
            Self.start + """
                export HOLDFAST_STORE=sqlite:$D/own/locks.db
                service acquire job --lease 10m --grant $D/own/grant || exit 1
                chgrp 0 $D/own/grant
                service renew --grant $D/own/grant > /dev/null || exit 2
                """
        )
        #expect(end == .exited(0))
    }

    @Test func `a broken link to an access file is not replaced`() async throws {
        let end = try await TestDirectory().shell(
            """
            ln -s missing/access $D/link
            "$HOLDFAST" tokens new billing --role viewer --file $D/link > /dev/null 2> $D/said && exit 1
            [ -L $D/link ] && grep -q 'broken symbolic link' $D/said
            """
        )
        #expect(end == .exited(0))
    }

    @Test func `a service reads a large value that root has stored in its directory`() async throws {
        let end = try await TestDirectory().shell(
            Self.start + """
                export HOLDFAST_STORE=file:$D/own/cache
                service cache set pages small 1 > /dev/null || exit 1
                head -c 900000 /dev/zero | tr '\\0' a | "$HOLDFAST" cache set pages large --raw > /dev/null || exit 2
                [ $(service cache get pages large --raw | wc -c) = 900000 ] || exit 3
                [ -z "$(find $D/own ! -user 61001)" ] || exit 4
                """
        )
        #expect(end == .exited(0))
    }

    @Test func `a fenced file, its lock and the log of slow operations stay with the service`() async throws {
        let directory = try TestDirectory()
        #expect(try await directory.shell(Self.start) == .exited(0))
        func ownership(_ name: String) -> [UInt32] {
            var status = stat()
            return lstat("\(directory.path)/own/\(name)", &status) == 0
                ? [status.st_uid, status.st_gid, status.st_mode & 0o777] : []
        }
        let file = FencedFile(path: directory.path + "/own/state")
        try await file.write(Data([1]), fencedBy: FencingToken(rawValue: 1))
        #expect(ownership("state") == [61001, 62000, 0o600] && ownership("state.lock") == [61001, 62000, 0o600])
        #expect(chown(file.path, 61001, 62001) == 0 && chmod(file.path, 0o640) == 0)
        try await file.write(Data([2]), fencedBy: FencingToken(rawValue: 2))
        #expect(ownership("state") == [61001, 62001, 0o640])

        let log = try SlowOperationLog(path: directory.path + "/own/logs/slow.log", store: "memory")
        log.record("acquire", of: "memory", duration: .seconds(1))
        await log.flush()
        #expect(ownership("logs") == [61001, 62000, 0o700] && ownership("logs/slow.log") == [61001, 62000, 0o600])
    }
}
