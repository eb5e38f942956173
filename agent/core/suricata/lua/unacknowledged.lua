-- The client's inspected or out-of-order bytes that the server has not acknowledged, as a list of
-- {offset, bytes}. A retransmission must repeat them exactly, or the server could read other bytes
-- than the ones that were checked.

local engine = require("engine")

local M = {}

local OVERHEAD = 18 -- the most that encoding adds to a piece

-- Return the pieces that end after `acknowledged`, and their encoded size.
function M.load(acknowledged)
  local stored, pieces, size = engine.get_string("unacknowledged"), {}, 0
  for _, piece in ipairs(stored and engine.decode(stored) or {}) do
    if piece[1] + #piece[2] > acknowledged then
      pieces[#pieces + 1], size = piece, size + #piece[2] + OVERHEAD
    end
  end
  return pieces, size
end

function M.save(pieces)
  engine.set_string("unacknowledged", engine.encode(pieces))
end

-- Insert a piece, keeping the list sorted by offset.
function M.add(pieces, offset, data)
  local index = #pieces + 1
  while index > 1 and pieces[index - 1][1] > offset do
    index = index - 1
  end
  table.insert(pieces, index, { offset, data })
end

function M.conflicts(pieces, offset, data)
  for _, piece in ipairs(pieces) do
    local start, bytes = piece[1], piece[2]
    local first, last = math.max(offset, start) + 1, math.min(offset + #data, start + #bytes)
    if first <= last and data:sub(first - offset, last - offset) ~= bytes:sub(first - start, last - start) then
      return true
    end
  end
  return false
end

return M
