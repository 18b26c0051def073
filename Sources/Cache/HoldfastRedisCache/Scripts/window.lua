-- SPDX-License-Identifier: Apache-2.0
-- Refuses a change that may have outlived its call. The last two arguments are the times between which it may run, in µs.
if now < tonumber(ARGV[#ARGV - 1]) or now > tonumber(ARGV[#ARGV]) then
  return redis.error_reply('LATE ' .. string.format('%.0f', now))
end
