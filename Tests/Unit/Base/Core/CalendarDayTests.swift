// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
import Testing

@Suite("The calendar")
struct CalendarDayTests {
    @Test(arguments: [0, 1900, 2000, 2027, 2028] as [Int64])
    func `a date exists if it does not overflow into another month`(year: Int64) {
        for month in 0...13 {
            for day in 0...32 {
                let date = CalendarDay(year: year, month: month, day: day)
                #expect(
                    CalendarDay.exists(year: year, month: month, day: day) == (date.month == month && date.day == day)
                )
            }
        }
    }
}
