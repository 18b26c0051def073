-- A claim is the right to load a key for all processes. Its value is a fencing token of 16 digits, '!' if a process waits
-- for it or else a space, and the claimant. Its TTL is the lease.

-- Returns the token, the mark and the claimant; nothing without a claim.
local function read_claim(key)
  local claim = redis.pcall('GET', key)
  if type(claim) == 'string' then return string.match(claim, '^(%d+)([ !])(.+)$') end
end

local function delete_claim(key)
  -- For a user without the right to DEL.
  if redis.pcall('DEL', key) ~= 1 then redis.pcall('SET', key, '', 'PX', 1) end
end
