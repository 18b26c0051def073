-- SPDX-License-Identifier: Apache-2.0
-- Reads the records of schedules.
--
-- KEYS: the lock of the first schedule, and hf:{x}:j of each. A proxy sends a script to the server of its first key, so
-- this one reads where job.lua has written.
--
-- Returns the records, with nil for a missing one.
return redis.call('MGET', unpack(KEYS, 2))
