-- Compare a request with the `http` entries of a rule, as patterns.allow_list writes them.
-- Users' text is only ever searched for as plain text, never as a Lua pattern.

local M = {}

local MAX_WILDCARD = 255 -- characters of a host name
local MAY_BE_ENCODED = "[^%w_.~/?&=%%-]" -- Clients send these as they are, or percent-encoded.
local SEPARATORS = { ["%2e"] = ".", ["%2f"] = "/", ["%5c"] = "/", ["%3b"] = ";" }

local function from_hex(digits)
  return string.char(tonumber(digits, 16))
end

-- Return a field's text and whether a wildcard precedes and follows it, or nil if it matches anything.
local function parse_field(field)
  local before, text, after = field:match("^(%*?)([^*]*)(%*?)$")
  if text ~= "" then
    return { text = text:gsub("%%(%x%x)", from_hex), before = before ~= "", after = after ~= "" }
  end
end

local function decode(path, text)
  return path.escapes and text:find("%", 1, true) and text:gsub("%%%x%x", path.escapes) or text
end

local function parse_path(field)
  local path = parse_field(field)
  if path then
    for character in path.text:gmatch(MAY_BE_ENCODED) do
      local high, low = ("%02x"):format(character:byte()):match("(.)(.)")
      path.escapes = path.escapes or {}
      for _, digits in ipairs({ high .. low, high:upper() .. low, high .. low:upper(), (high .. low):upper() }) do
        path.escapes["%" .. digits] = character
      end
    end
    path.text = decode(path, path.text)
  end
  return path
end

function M.parse(text)
  local groups = {}
  for host, entries in text:gmatch("([^ ,]*)([^,]*),") do
    local group = { host = parse_field(host) }
    for method, path in entries:gmatch(" ([^ ]*) ([^ ]*)") do
      group[#group + 1] = { method = method:gsub("%%(%x%x)", from_hex), path = parse_path(path) }
    end
    groups[#groups + 1] = group
  end
  return groups
end

local function fits_wildcard(has_wildcard, text)
  return text == "" or (has_wildcard and #text <= MAX_WILDCARD and not text:find("[^%w_.-]"))
end

local function matches_host(host, authority)
  local first, last = authority:find(host.text, 1, true)
  while first and fits_wildcard(host.before, authority:sub(1, first - 1)) do
    local rest = authority:sub(last + 1)
    if fits_wildcard(host.after, rest:match("^([^:]*):%d+$") or rest) then
      return true
    end
    first, last = authority:find(host.text, first + 1, true)
  end
  return false
end

local function matches_path(path, target)
  target = decode(path, target)
  if not path.before then
    return (path.after and target:sub(1, #path.text) or target) == path.text
  end
  local first = target:find(path.text, path.after and 1 or -#path.text, true)
  -- The wildcard stops at the query, or "/admin?.png" would match "*.png".
  return first and first <= math.min(target:find("?", 1, true) or first, target:find("#", 1, true) or first)
end

-- Return a target's path and query. Servers disagree on how to resolve "/public/../admin", so that has none.
local function path_of(target)
  target = target:match("^http://[^/?#]+(.*)") or target
  local segments = target:match("^[^?]*"):lower():gsub("%%%x%x", SEPARATORS) .. "/"
  return not segments:find("[/\\]%.%.[/\\#;]") and target
end

-- `any_host` is for a request whose Host header has not arrived yet.
function M.allows(groups, request, any_host)
  local target, authority = path_of(request.target), (request.authority or ""):lower()
  for _, group in ipairs(groups) do
    if any_host or not group.host or matches_host(group.host, authority) then
      for _, entry in ipairs(group) do
        local has_method = entry.method == "" or entry.method == request.method
        if has_method and (not entry.path or (target and matches_path(entry.path, target))) then
          return true
        end
      end
    end
  end
  return false
end

return M
