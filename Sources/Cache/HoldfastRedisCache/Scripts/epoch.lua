-- SPDX-License-Identifier: Apache-2.0
-- Returns the generations of a namespace with an epoch, raises their minimum, and renews their time to live.
--
-- KEYS: the generations of the namespace, the index of its tags. ARGV: 'write', 'try' to succeed also on a server that
-- accepts no writes, or 'read' to change nothing; the minimum that the caller knows; for 'try', the shortest time to
-- live in ms.
generations.minimum = math.max(generations.minimum, tonumber(ARGV[2]))
generations.current = math.max(generations.current, generations.minimum)
if ARGV[1] == 'write' then
  save(0)
elseif ARGV[1] == 'try' then
  pcall(save, tonumber(ARGV[3]))
end
return encoded()
