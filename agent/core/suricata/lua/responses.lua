-- Pair responses with requests, to learn whether the server accepts a CONNECT or an Upgrade.
--
-- Searching for a status line would not be enough, because a client can make a server echo one in a body.
-- If the responses cannot be followed, they still pass, but the connection can no longer become a tunnel.

local framing = require("framing")

local M = {}

local MAX_PENDING, MAX_STATUS_LINE = 4096, 1024
local PLAIN, HEAD, CONNECT, UPGRADE = "p", "h", "c", "u" -- connection.pending has one for each request
local STOP = "stop"

-- Whether an Upgrade header names a protocol that would carry more requests.
local function carries_http(upgrade)
  upgrade = upgrade:lower()
  return upgrade:find("h2") or upgrade:find("http") or upgrade:find("tls")
end

local function stop_tracking(connection)
  connection.responses, connection.pending = nil, ""
end

-- Record an allowed request. Returns an error message if the client has to repeat it on a new connection.
function M.expect(connection, request, head)
  local kind = request.method == "HEAD" and HEAD or PLAIN
  if request.is_connect then
    kind = CONNECT
  elseif kind == PLAIN and head.upgrade and not carries_http(head.upgrade) then
    kind = UPGRADE
  end
  if #connection.pending >= MAX_PENDING then
    stop_tracking(connection)
  end
  if connection.responses then
    connection.pending = connection.pending .. kind
  elseif kind == CONNECT or kind == UPGRADE then
    return "CONNECT or Upgrade after a response that could not be followed"
  end
end

local function read_head(connection, head)
  local status, kind = tonumber(head.line:sub(10, 12)), connection.pending:sub(1, 1)
  head.bodiless = kind == HEAD or status < 200 or status == 204 or status == 304
  local delimited = head.bodiless or head["content-length"] or head["transfer-encoding"]
  if status == 101 then
    if kind == UPGRADE and head.upgrade and not carries_http(head.upgrade) then
      connection.mode = "tunnel"
    end
    return STOP
  elseif status < 200 then
    return nil
  elseif kind == CONNECT and status < 300 then
    -- A web server that ignores the method also answers 200, but with a length, and then reads more requests.
    if delimited then
      connection.tunnel_offered = true
    else
      connection.mode = "tunnel"
    end
    return STOP
  end
  connection.pending = connection.pending:sub(2)
  return (kind == "" or not delimited) and STOP or nil
end

-- Read the server's data. Returns false if the segment must wait for an earlier one.
function M.read(connection, offset, data)
  local stream = connection.responses
  if offset > stream.next then
    if connection.pending:find("[" .. CONNECT .. UPGRADE .. "]") then
      return false
    end
    stop_tracking(connection)
  elseif offset + #data > stream.next then
    local handler = {
      partial_line = function(text)
        return #text > MAX_STATUS_LINE and STOP or nil
      end,
      start_line = function(line)
        return (#line > MAX_STATUS_LINE or not line:find("^HTTP/1%.[01] %d%d%d")) and STOP or nil
      end,
      head = function(head)
        return read_head(connection, head)
      end,
    }
    if framing.read(stream, offset, data, handler) then
      stop_tracking(connection)
    end
  end
  return true
end

return M
