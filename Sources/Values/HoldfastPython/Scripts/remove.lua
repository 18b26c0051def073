-- SPDX-License-Identifier: Apache-2.0
-- Removes a value, and remembers that.
--
-- KEYS: the value, the note. ARGV: for how long to reject values that were loaded before, in ms; the window.
-- Returns the new version.
local entry = read_entry()
redis.call('DEL', KEYS[1])
entry.version = math.max(entry.version + 1, now)
entry.removed = math.max(entry.removed, now + tonumber(ARGV[1]) * 1000)
entry.token, entry.base, entry.digest, entry.ends, entry.head = ZERO, digits(entry.version), NO_VALUE, 0, ''
save(entry)
return entry.version
