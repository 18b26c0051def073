-- SPDX-License-Identifier: Apache-2.0
-- For wrk: the same as holdfast.lua over the lock gateway of etcd. LEASE is a lease that lasts as long as the test.
--
-- The key of a lock is its name and the lease, so it need not be read from an answer.
local distance = tonumber(os.getenv("DISTANCE") or "1")
local lease = os.getenv("LEASE") or "1"
local headers = { ["Content-Type"] = "application/json" }
-- `thread` is set by setup, in the state of each thread.
local count, ended = 0, 0
local threads = 0

function setup(one)
  threads = threads + 1
  one:set("thread", threads)
end

local letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

local function base64(text)
  local result = {}
  for start = 1, #text, 3 do
    local a, b, c = string.byte(text, start, start + 2)
    local value = a * 65536 + (b or 0) * 256 + (c or 0)
    for place = 3, 0, -1 do
      local digit = math.floor(value / 64 ^ place) % 64 + 1
      local is_padding = (place == 0 and not c) or (place == 1 and not b)
      result[#result + 1] = is_padding and "=" or string.sub(letters, digit, digit)
    end
  end
  return table.concat(result)
end

local function name(number) return string.format("load/%d/%d", thread, number % (2 * distance)) end

function request()
  if count - ended >= distance then
    ended = ended + 1
    local key = base64(string.format("%s/%x", name(ended), tonumber(lease)))
    return wrk.format("POST", "/v3/lock/unlock", headers, string.format('{"key":"%s"}', key))
  end
  count = count + 1
  return wrk.format("POST", "/v3/lock/lock", headers,
    string.format('{"name":"%s","lease":"%s"}', base64(name(count)), lease))
end

function done(summary)
  local errors = summary.errors.status + summary.errors.connect + summary.errors.read + summary.errors.timeout
  io.write(string.format("cycles_per_s %.0f errors %d\n", summary.requests / 2 / (summary.duration / 1e6), errors))
end
