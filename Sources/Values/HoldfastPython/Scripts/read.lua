-- SPDX-License-Identifier: Apache-2.0
-- Compares a value with its note, and writes a new note if the partner has changed the value.
--
-- KEYS: the value, the note. ARGV: how long the key must keep a version for a load, in ms, or 0.
--
-- Returns the version, the head of the envelope, the age in µs, the remaining TTL of the value in ms, -1 for no end,
-- and 1 if there is a value.
local entry, reservation = read_entry(), tonumber(ARGV[1])
if reservation > 0 then
  if entry.version == 0 then entry.version, entry.base = now, digits(now) end
  entry.removed = math.max(entry.removed, now + reservation * 1000)
end
if entry.is_changed then
  save(entry)
elseif reservation > 0 then
  -- If the server accepts no writes, the read succeeds all the same.
  pcall(save, entry)
end
return { entry.version, entry.head, math.max(0, now - entry.version), entry.ttl or 0, entry.size and 1 or 0 }
