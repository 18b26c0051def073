// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedisClient
import Testing

@Suite("Which replicas may be read")
struct ReplicaProgressTests {
    private let start = ContinuousClock.now
    private let address = RedisAddress(host: "10.0.0.2", port: 7001)

    private func at(_ milliseconds: Int) -> ContinuousClock.Instant { self.start + .milliseconds(milliseconds) }

    private func master(_ offset: Int, id: String = "a", state: String = "online") -> String {
        "role:master\r\nslave0:ip=10.0.0.2,port=7001,state=\(state),offset=0,lag=0\r\n"
            + "master_replid:\(id)\r\nmaster_repl_offset:\(offset)\r\n"
    }

    private func replica(_ offset: Int, id: String = "a", role: String = "slave", link: String = "up") -> String {
        "role:\(role)\r\nmaster_link_status:\(link)\r\nslave_repl_offset:\(offset)\r\nmaster_replid:\(id)\r\n"
    }

    /// A replica that has what the master had at 100 ms, and lacks what it had at 200 ms.
    private func progress() -> ReplicaProgress {
        var progress = ReplicaProgress(maximumLag: .seconds(1))
        let problems = [
            progress.observe(master: self.master(10), askedAt: self.at(100)),
            progress.observe(master: self.master(20), askedAt: self.at(200)),
            progress.observe(replica: self.replica(19), at: self.address),
        ]
        #expect(problems == [nil, nil, nil])
        return progress
    }

    @Test
    func `a replica is read only for changes before the last sample that it has reached, and within the lag`() {
        let progress = self.progress()
        #expect(progress.replicas(withWritesUpTo: self.at(99), now: self.at(1099)) == [self.address])
        #expect(progress.replicas(withWritesUpTo: self.at(100), now: self.at(200)).isEmpty)
        #expect(progress.replicas(withWritesUpTo: self.at(0), now: self.at(1100)).isEmpty)
    }

    @Test
    func `a replica that lags, is cut off, was promoted or follows another master is not read`() {
        for info in [
            self.replica(9), self.replica(20, link: "down"), self.replica(20, role: "master"),
            self.replica(20, id: "b"), "",
            "role:slave\r\nmaster_replid:a\r\nmaster_link_status:up\r\nslave_repl_offset:x",
        ] {
            var progress = self.progress()
            let problem = progress.observe(replica: info, at: self.address)
            #expect(
                problem != nil && progress.replicas(withWritesUpTo: self.at(0), now: self.at(200)).isEmpty,
                "\(info)"
            )
        }
    }

    @Test
    func `nothing is known of a replica after it has left or loads, and after the master has changed`() {
        for info in [self.master(30, state: "wait_bgsave"), self.master(0, id: "b"), self.replica(30), ""] {
            var progress = self.progress()
            _ = progress.observe(master: info, askedAt: self.at(300))
            #expect(progress.replicas(withWritesUpTo: self.at(0), now: self.at(300)).isEmpty, "\(info)")
        }
    }

    @Test
    func `a URL sets reads from replicas and keep-alive`() throws {
        let plain = try RedisConfiguration(url: "redis://a")
        #expect(!plain.readsFromReplicas && plain.maximumReplicaLag == .seconds(1) && plain.keepAlive == .seconds(30))
        let set = try RedisConfiguration(url: "redis+cluster://a?reads=replicas&replica-lag=250ms&keepalive=2h")
        #expect(set.readsFromReplicas && set.maximumReplicaLag == .milliseconds(250) && set.keepAlive == .seconds(7200))
        #expect(try RedisConfiguration(url: "redis://a?keepalive=off").keepAlive == nil)
    }

    @Test(arguments: [
        "reads=any", "replica-lag=1ms", "replica-lag=soon", "keepalive=0", "keepalive=3h", "keepalive=on",
    ])
    func `a wrong setting is refused by its name`(setting: String) {
        let error = #expect(throws: LockError.self) { try RedisConfiguration(url: "redis://a?\(setting)") }
        #expect(error?.code == .invalidArgument && error?.message.contains(setting.prefix { $0 != "=" }) == true)
    }
}
