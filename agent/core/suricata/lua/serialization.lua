-- Encode tables of integers, strings, booleans and tables in Lua 5.4, which lacks LuaJIT's string.buffer.
--
-- Each entry is a key, a type and a value. An empty key stands for the next index of a list.

local pack, unpack, type = string.pack, string.unpack, type

local M = {}

local INTEGER, STRING, TRUE, FALSE, TABLE, END = 1, 2, 3, 4, 5, 6
local END_ENTRY = pack("zB", "", END)

local function append(parts, entries)
  local is_list = entries[1] ~= nil
  for key, value in (is_list and ipairs or pairs)(entries) do
    local name, kind = is_list and "" or key, type(value)
    if kind == "number" then
      parts[#parts + 1] = pack("zBi8", name, INTEGER, value)
    elseif kind == "string" then
      parts[#parts + 1] = pack("zBs2", name, STRING, value)
    elseif kind == "boolean" then
      parts[#parts + 1] = pack("zB", name, value and TRUE or FALSE)
    else
      parts[#parts + 1] = pack("zB", name, TABLE)
      append(parts, value)
    end
  end
  parts[#parts + 1] = END_ENTRY
  return parts
end

function M.encode(entries)
  return table.concat(append({}, entries))
end

-- Return the table and the position after it.
function M.decode(text, at)
  local entries = {}
  while true do
    local key, kind, value
    key, kind, at = unpack("zB", text, at)
    if kind == INTEGER then
      value, at = unpack("i8", text, at)
    elseif kind == STRING then
      value, at = unpack("s2", text, at)
    elseif kind == TABLE then
      value, at = M.decode(text, at)
    elseif kind == END then
      return entries, at
    else
      value = kind == TRUE
    end
    entries[key == "" and #entries + 1 or key] = value
  end
end

return M
