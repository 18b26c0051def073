-- SPDX-License-Identifier: Apache-2.0
-- Deletes an entry that was loaded under a lower generation, as an eviction would. One with a hold-off stays, because
-- the next entry of the key takes that from it.
--
-- KEYS: the entry. ARGV: the generation. Returns the number of deleted keys.

local head = redis.pcall('GETRANGE', KEYS[1], 0, LONGEST_HEAD + 13)
if is_foreign(head) then return 0 end
if type(head) == 'table' then return head end
-- The generation follows the magic number, the version, the codec and the flags of the envelope.
local generation = string.match(head, '^HFC2[VG][ %x]+\nHFE...(........)')
if not generation then return 0 end
local high, low = struct.unpack('>I4I4', generation)
local own, limit = high * 2 ^ 32 + low, tonumber(ARGV[1])
-- As in InvalidEntries: the FallbackTier of 0.7 has doubled it.
if own > limit * 1.5 then own = own / 2 end
if own >= limit then return 0 end
-- The hold-off is the last tag, and EntryHead.longest bytes include all tags.
local tags = redis.call('GETRANGE', KEYS[1], 0, LONGEST_HEAD + 16384)
if string.find(tags, 'holdfast:hold-off/', 1, true) then return 0 end
return redis.call('DEL', KEYS[1])
