-- SPDX-License-Identifier: Apache-2.0
-- Adds an entry to a stream on a server without free memory, which runs all commands of a script after its first write.
--
-- KEYS: the stream. ARGV: its time to live in seconds, and the arguments of XADD.
redis.call('EXPIRE', KEYS[1], ARGV[1])
return redis.call('XADD', KEYS[1], unpack(ARGV, 2))
