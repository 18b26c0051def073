// SPDX-License-Identifier: Apache-2.0

internal import Holdfast
internal import Synchronization

extension PythonDateTime {
    /// The zones that were read from the system's database, which has about 600.
    private static let zones = Mutex<[String: TimeZoneRules]>([:])

    /// The same local time in a zone such as `Europe/Berlin`; `nil` if the system does not know the zone.
    func localized(inZone name: String) -> Self? {
        guard let rules = Self.zones.withLock({ $0[name] }) ?? (try? TimeZoneRules(name: name)) else { return nil }
        Self.zones.withLock { $0[name] = rules }
        let seconds = (self.time.hour * 60 + self.time.minute) * 60 + self.time.second
        let local = Int64(self.date.daysSince1970 * 86_400 + seconds)
        let (before, after) = (rules.offset(at: local - 86_400), rules.offset(at: local + 86_400))
        let fitting = [before, after].filter { rules.offset(at: local - $0) == $0 }
        // The fold decides for a time that the clock shows twice or never (PEP 495).
        let offset = fitting.count == 1 ? fitting[0] : self.time.isFolded ? after : before
        var result = Self(date: self.date, time: self.time.with(offset: PythonTimeDelta(seconds: Int(offset))))
        result.zone = name
        return result
    }
}
