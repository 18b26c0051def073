-- SPDX-License-Identifier: Apache-2.0
-- Decides once for each start from a snapshot whether the sessions of a namespace end, and records a change of them.
-- RestoreCheck describes the rule and the format.
--
-- KEYS: the checkpoint. ARGV: the latest start from a snapshot, or 0; the start and the last change that the caller
-- knows, or 0 twice; 'witness' if the caller has heard of all changes, or else 'wait' or 'decide'; the time to live in ms; for a change its version, the run
-- of the server that has made it, a channel and a message, and otherwise 0 and three empty strings.
--
-- Returns the start that was checked, the last change and the minimum; or nothing if another run has made the change, or
-- if the caller is to wait for a witness.
local restored, known_start, known_change = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local role, change, run = ARGV[4], tonumber(ARGV[6]), ARGV[7]

if change > 0 then
  local info = redis.pcall('INFO', 'server')
  if type(info) == 'string' and not string.find(info, run, 1, true) then return {} end
end

local stored = redis.pcall('GET', KEYS[1])
local start, kept, last, minimum = string.match(type(stored) == 'string' and stored or '', '^HFC1R (%d+) (%d+) (%d+) (%d+)$')
start, kept, last, minimum = tonumber(start), tonumber(kept or '0'), tonumber(last or '0'), tonumber(minimum or '0')

if not start then
  -- The first use takes the sessions as they are, unless the snapshot is older than a checkpoint that the caller knows.
  if known_change > 0 and restored > known_start then minimum = restored end
  start = math.max(now, restored)
  kept = math.max(kept, known_change)
elseif restored > start then
  if role == 'wait' then return {} end
  if role ~= 'witness' or known_start ~= start then minimum = math.max(minimum, restored) end
  start, kept = restored, last
elseif known_start == start and known_change > last then
  -- A failover has lost the change.
  minimum, last = math.max(now, known_change + 1), known_change
end
-- This caller can know of a change that the first one after the start has missed.
if known_start > 0 and known_start < start and known_change > kept then minimum = math.max(minimum, start) end
last = math.max(last, change)

local text = table.concat({ 'HFC1R', digits(start), digits(kept), digits(last), digits(minimum) }, ' ')
if change > 0 then
  store(KEYS[1], text, ARGV[5])
  redis.pcall('PUBLISH', ARGV[8], ARGV[9])
elseif text ~= stored then
  -- A server that takes no writes gets no changes either, so its next caller decides again.
  pcall(store, KEYS[1], text, ARGV[5])
end
return { start, last, minimum }
