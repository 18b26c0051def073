-- SPDX-License-Identifier: Apache-2.0
-- For wrk: takes and releases locks, each with a request id of its own.
--
-- DISTANCE locks are held at a time, so that the release of a lock is sent long after its acquire was answered, whichever
-- connection sends it.
local distance = tonumber(os.getenv("DISTANCE") or "1")
local headers = { ["Content-Type"] = "application/json" }
-- `thread` and `start` are set by setup, in the state of each thread.
local count, ended = 0, 0
local threads = 0
local has_begun = false

function setup(one)
  threads = threads + 1
  one:set("thread", threads)
  one:set("start", os.time())
end

local function id(number) return string.format("%08x%08x%016x", start, thread, number) end

local function name(number) return string.format("load/%x/%d/%d", start, thread, number % (2 * distance)) end

function request()
  -- wrk checks the form of a first request, and does not send it.
  if not has_begun then
    has_begun = true
    return wrk.format("GET", "/livez")
  end
  if count - ended >= distance then
    ended = ended + 1
    local body = string.format('{"holds":[{"name":"%s","request":"%s"}]}', name(ended), id(ended))
    return wrk.format("POST", "/v1/holds/release", headers, body)
  end
  count = count + 1
  return wrk.format("POST", "/v1/locks/acquire", headers,
    string.format('{"name":"%s","request":"%s","lease":30}', name(count), id(count)))
end

function done(summary)
  local errors = summary.errors.status + summary.errors.connect + summary.errors.read + summary.errors.timeout
  io.write(string.format("cycles_per_s %.0f errors %d\n", summary.requests / 2 / (summary.duration / 1e6), errors))
end
