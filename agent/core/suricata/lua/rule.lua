-- The tenant's layer 7 rule, read from the comment lines of its rules file (see signatures.py).
-- The file is read again for each request, because reloading a tenant would erase its connections' state.

local allowlist = require("allowlist")
local engine = require("engine")

local M = {}

local cached_text, cached_rule

local function parse(text)
  local rule = {}
  for key, value in text:gmatch('# ([%w_]+) "([^"]*)"\n') do
    rule[key] = value
  end
  assert(rule.policy, "the rule was deleted")
  if rule.http then
    rule.allowed = allowlist.parse(rule.allow_list)
  end
  return rule
end

-- Return the rule, or raise an error if it was deleted. The signature's revision is the tenant's VLAN ID.
function M.current()
  local file = assert(io.open("antrea-l7-networkpolicy-" .. engine.revision() .. ".rules", "rb"))
  local text = file:read("*a")
  file:close()
  if text ~= cached_text then
    cached_rule, cached_text = parse(text), text
  end
  return cached_rule
end

return M
