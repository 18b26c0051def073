-- Reads an entry that may have ended, which only the server can tell, and reserves its key for a load.
--
-- KEYS: the entry. ARGV: the last byte to read; how long the key must keep its version, in ms, or 0; the minimum
-- of the namespace, or 0.
local entry, failure = read_entry(KEYS[1])
return failure or reserve(KEYS[1], entry, ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]))
