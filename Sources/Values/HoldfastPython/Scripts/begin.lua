-- SPDX-License-Identifier: Apache-2.0
-- Creates the generations of a namespace before a load, so that its write can detect their loss.
--
-- KEYS: the generations. If the server accepts no writes, the read succeeds all the same.
if not redis.call('HGET', KEYS[1], 'current') and redis.pcall('HSET', KEYS[1], 'current', digits(now)) == 1 then
  redis.call('PEXPIRE', KEYS[1], GENERATION_TTL)
end
