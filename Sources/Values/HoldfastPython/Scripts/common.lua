-- SPDX-License-Identifier: Apache-2.0
-- The start of all scripts. Versions and generations are at least the time of the server's clock in µs. They
-- therefore increase even if the previous ones have expired.
local ZERO = '00000000000000000000'
local time = redis.call('TIME')
local now = tonumber(time[1]) * 1000000 + tonumber(time[2])

local function digits(number) return string.format('%020.0f', number) end
