-- Reads entries for a load, and reserves and claims those that have no value.
--
-- KEYS: for each key its entry and its claim, and perhaps the generations of the namespace. ARGV: the last byte to read;
-- how long a key must keep its version, in ms; the minimum of the namespace; the claimant; its lease in ms; 1 to claim
-- keys with a value too, and to fail if that is refused, otherwise 0.
--
-- Returns the time and the generations, and for each key its value and the token of the claimant, the other claimant, or nil.
local reservation, minimum, claimant, insists = tonumber(ARGV[2]), tonumber(ARGV[3]), ARGV[4], ARGV[6] == '1'

local function claim(key, entry)
  local last = tonumber(entry.token)
  local token = last >= now and last < HIGHEST_VERSION and last + 1 or now
  local value = digits(token) .. ' ' .. claimant
  local reply = redis.pcall('SET', key, value, 'PX', ARGV[5], 'NX')
  if reply and reply.ok then return token end
  local held, _, holder = read_claim(key)
  if held then return holder == claimant and tonumber(held) or holder end
  -- The server accepts no writes, or the key has something else.
  return insists and redis.call('SET', key, value, 'PX', ARGV[5]) and token
end

local reply = { now, #KEYS % 2 == 1 and redis.pcall('GET', KEYS[#KEYS]) }
for at = 1, #KEYS - 1, 2 do
  local entry, failure = read_entry(KEYS[at])
  if failure then return failure end
  local claims = insists or entry.kind ~= 'V' and entry.kind ~= 'G'
  reply[at + 2] = reserve(KEYS[at], entry, ARGV[1], claims and reservation or 0, minimum)
  reply[at + 3] = claims and claim(KEYS[at + 1], entry)
end
return reply
