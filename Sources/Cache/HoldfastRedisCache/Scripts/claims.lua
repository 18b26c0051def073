-- The steps of a claim other than the first one and the write of its value.
--
-- KEYS: for each key its claim and its outcome, or twice the one that is needed. ARGV: a verb, a time in ms, the claimant, and an outcome or ''.
--   renew     begins the claimant's lease anew
--   end       ends the claimant's claim, keeps the outcome for the time, and returns 1 if a process waits
--   status    returns the claimant, the token and the rest of the lease
--   await     does the same, and asks for a message at the end of the claim
--   outcome   returns the outcome, if it is no older than the time
local verb, milliseconds, claimant = ARGV[1], tonumber(ARGV[2]), ARGV[3]

local function step(key, outcome_key)
  if verb == 'outcome' then
    local time, outcome = string.match(redis.call('GET', outcome_key) or '', '^(%d+) (%a+)$')
    return time and tonumber(time) + milliseconds * 1000 >= now and outcome
  end
  local token, mark, holder = read_claim(key)
  if not token then return end
  if verb == 'status' or verb == 'await' then
    local remaining = redis.call('PTTL', key)
    if verb == 'await' and mark == ' ' then redis.pcall('SET', key, token .. '!' .. holder, 'PX', math.max(remaining, 1)) end
    return { holder, tonumber(token), remaining }
  end
  if holder ~= claimant then return end
  if verb == 'renew' then return store(key, token .. mark .. holder, milliseconds) end
  delete_claim(key)
  if ARGV[4] ~= '' then redis.pcall('SET', outcome_key, digits(now) .. ' ' .. ARGV[4], 'PX', milliseconds) end
  return mark == '!'
end

local reply = {}
for at = 1, #KEYS, 2 do reply[#reply + 1] = step(KEYS[at], KEYS[at + 1]) or false end
return reply
