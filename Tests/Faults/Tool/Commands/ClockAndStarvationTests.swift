// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastCommands
import HoldfastConsole
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Processes without enough CPU time, with a wall clock that jumps, and with clocks that differ between processes.
@Suite(.fault, .timeLimit(.minutes(5)), .serialized)
struct ClockAndStarvationTests {
    private let directory: TestDirectory

    init() throws { self.directory = try TestDirectory() }

    /// Sets the wall clock of a process back and forward by an hour every 0.4 s; other clocks are correct.
    private static let jumpingClock = """
        #define _GNU_SOURCE
        #include <sys/syscall.h>
        #include <sys/time.h>
        #include <time.h>
        #include <unistd.h>
        static long shift(void) {
            struct timespec now;
            syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
            if (IS_STEADY) return 0;
            return (now.tv_sec * 10 + now.tv_nsec / 100000000) / 4 % 2 ? 3600 : -3600;
        }
        int clock_gettime(clockid_t clock, struct timespec *time) {
            int result = syscall(SYS_clock_gettime, clock, time);
            if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE) time->tv_sec += shift();
            return result;
        }
        int gettimeofday(struct timeval *time, void *zone) {
            struct timespec now;
            (void)zone;
            clock_gettime(CLOCK_REALTIME, &now);
            time->tv_sec = now.tv_sec;
            time->tv_usec = now.tv_nsec / 1000;
            return 0;
        }
        time_t time(time_t *result) {
            struct timespec now;
            clock_gettime(CLOCK_REALTIME, &now);
            if (result) *result = now.tv_sec;
            return now.tv_sec;
        }
        """

    @Test(.row("H5"), arguments: TestStore.allCases)
    func `a wall clock that jumps by an hour affects no lease and no timeout`(kind: TestStore) async throws {
        try self.directory.write(Self.jumpingClock, to: "clock.c")
        let store = try await kind.url(in: self.directory)
        // The start time of a debug build varies by tens of milliseconds.
        let bar: Duration = getenv("HOLDFAST_PROGRAM") == nil ? .milliseconds(50) : .milliseconds(10)
        try await measure("the deviation of a timeout of 400 ms", within: bar) {
            let end = try await self.directory.shell(
                """
                cd $D; cc=$(command -v cc clang | head -1)
                $cc -DIS_STEADY=0 -shared -fPIC -O -o clock.so clock.c || exit 1
                $cc -DIS_STEADY=1 -shared -fPIC -O -o steady.so clock.c || exit 1
                hf() { LD_PRELOAD=$D/clock.so sh -c 'exec "$HOLDFAST" "$@"' sh "$@"; }
                steady() { LD_PRELOAD=$D/steady.so sh -c 'exec "$HOLDFAST" "$@"' sh "$@"; }
                LD_PRELOAD=$D/clock.so sh -c 'echo $(date +%s)' > jumped
                [ $(( $(cat jumped) - $(date +%s) )) -gt 3000 ] || [ $(( $(cat jumped) - $(date +%s) )) -lt -3000 ] || exit 2
                rm -f runs; hf run --lease 4s x -- sh -c 'echo > runs; sleep 24; exit 9' & holder=$!
                while [ ! -e runs ]; do sleep 0.01; done
                date +%s%N > times
                for _ in 1 2 3 4 5 6 7 8 9 10; do
                    hf run --wait 400ms x -- true 2> said; [ $? = 75 ] || exit 3
                    date +%s%N >> times
                    steady run --wait 400ms x -- true 2> said; [ $? = 75 ] || exit 4
                    date +%s%N >> times
                done
                wait $holder; [ $? = 9 ] || exit 5
                hf run --wait 0 x -- true || exit 6
                """,
                store: store
            )
            #expect(end == .exited(0), "\(self.directory.text("said"))")
            let times = self.directory.text("times").split(separator: "\n").compactMap { Int64($0) }
            try #require(times.count == 21)
            let lengths = zip(times.dropFirst(), times).map { $0 - $1 }
            // The minimum of each is compared, because the start time of a program varies by more than the limit.
            let jumping = try #require(stride(from: 0, to: 20, by: 2).map { lengths[$0] }.min())
            let steady = try #require(stride(from: 1, to: 20, by: 2).map { lengths[$0] }.min())
            #expect(jumping > 390_000_000)
            return .nanoseconds(abs(jumping - steady))
        }
    }

    @Test(.row("H3"), arguments: TestStore.allCases)
    func `processes that are starved of CPU time never hold a lock at the same time`(kind: TestStore) async throws {
        let end = try await self.directory.shell(
            """
            for hog in $(seq $(( $(nproc) * 2 ))); do nice -n 19 sh -c 'while :; do :; done' & hogs="$hogs $!"; done
            # Of the idle class: what little the hogs leave.
            chrt --idle 0 "$HOLDFAST" bench --workload cont16 --processes 2 --seconds 3 > $D/bench; status=$?
            kill $hogs
            [ $status = 0 ] && grep -q '"overlaps":0' $D/bench
            """,
            store: try await kind.url(in: self.directory)
        )
        #expect(end == .exited(0), "\(self.directory.text("bench"))")
    }

    /// Whether this process can create time namespaces.
    private static var hasTimeNamespaces: Bool {
        get async {
            guard
                let child = try? GuardedChild(
                    ["/usr/bin/unshare", "-T", "--boottime", "1000", "-f", "true"].map { CText($0) },
                    environment: []
                )
            else { return false }
            return await child.end().status == 0
        }
    }

    @Test(.enabled("it takes the right to make time namespaces") { await Self.hasTimeNamespaces })
    func `a holder in another time namespace is not considered dead`() async throws {
        let end = try await self.directory.shell(
            """
            "$HOLDFAST" run x -- sh -c 'echo > $D/runs; exec sleep 600' & holder=$!
            while [ ! -e $D/runs ]; do sleep 0.01; done
            unshare -T --boottime 1000 -f "$HOLDFAST" run --wait 0 x -- true 2> /dev/null; second=$?
            kill $holder; [ $second = 75 ]
            """
        )
        #expect(end == .exited(0))
    }
}
