-- Decide whether a packet of a TCP connection passes, is dropped, or resets the connection.
--
-- The connection's state is stored in a flow variable. Its mode is one of:
--
--   http      each request is checked; every connection begins in this mode
--   any_http  HTTP/2, or irregular HTTP/1; it passes for as long as the rule allows all HTTP
--   tls       a ClientHello is arriving; the tenant's TLS signatures then pass or reject the whole flow
--   tunnel    the server has accepted an allowed CONNECT or Upgrade
--   rejected  every packet is answered with resets
--
-- The check functions return PASS, DROP (the sender will retransmit), or the reason for a reset.

local engine = require("engine")
local events = require("events")
local framing = require("framing")
local requests = require("requests")
local responses = require("responses")
local rules = require("rule")
local segments = require("segment")
local unacknowledged = require("unacknowledged")

local M = {}

local PASS, DROP = true, false
local VERDICTS = { rejected = 1, tls = 2 } -- by mode: the flow integer that signatures.py tests
local MAX_UNACKNOWLEDGED = 65000 -- A flow variable holds 65,535 bytes.
local MAX_OUT_OF_ORDER = 48000 -- leaves room for the segment that fills the gap
local MAX_CLIENT_HELLO, MAX_SERVER_PREFACE = 65536, 1024
local HTTP2_SETTINGS = "^%z..\4%z%z%z%z%z"

local function begins_client_hello(data)
  local padded = data:sub(1, 6) .. ("\22\3\1\0\0\1"):sub(#data + 1)
  return padded:find("^\22\3[%z\1-\3]..\1") ~= nil
end

-- The offsets come from the SYN-ACK, because a client can send several SYNs with different numbers.
local function check_handshake(connection, segment)
  if not pcall(rules.current) then
    return DROP -- The rule was just deleted, and the retransmission will meet the one that replaces it.
  elseif segment.data ~= "" then
    return DROP -- TCP Fast Open falls back to a normal handshake.
  elseif segment.sender == connection.client or not segment.ack then
    return segment.sender == connection.client and not segment.ack
  elseif connection.requests and segment.ack ~= connection.requests.first_seq then
    return DROP
  elseif connection.client_end > 0 then
    return segment.seq == connection.server_syn
  end
  connection.server_syn = segment.seq
  connection.requests, connection.responses = framing.new_stream(segment.ack), framing.new_stream(segment.seq + 1)
  return PASS
end

local function check_server(connection, segment)
  if segment.ack then
    local before = connection.acknowledged
    connection.acknowledged = math.max(before, segments.offset(segment.ack, connection.requests.first_seq, before))
    if before < connection.client_end and connection.acknowledged >= connection.client_end then
      unacknowledged.save({})
    end
  end
  if segment.data == "" then
    return PASS
  end
  local offset = segments.offset(segment.seq, connection.server_syn + 1, connection.server_end)
  connection.server_end = math.max(connection.server_end, offset + #segment.data)
  if connection.is_http then
    return not connection.responses or responses.read(connection, offset, segment.data)
  elseif connection.mode == "http" and rules.current().any_http and connection.server_end <= MAX_SERVER_PREFACE then
    -- An HTTP/2 server may send its SETTINGS before the client's preface.
    connection.has_settings = connection.has_settings or (offset == 0 and segment.data:find(HTTP2_SETTINGS) ~= nil)
    if connection.has_settings or offset > 0 then
      return connection.has_settings
    end
  end
  return "the server sent data before an allowed request"
end

-- Read a segment with the next byte to inspect, and then the out-of-order pieces that it makes readable.
local function read_in_order(connection, offset, data, pieces)
  local stream, rule = connection.requests, rules.current()
  local start = stream.next
  if start == offset and not framing.is_inside_head(stream) and begins_client_hello(data) then
    if connection.tunnel_offered then
      connection.mode = "tunnel"
      return PASS
    elseif start == 0 and rule.tls then
      connection.mode = "tls"
      return PASS
    end
  end
  local failure, last = requests.read(connection, rule, offset, data)
  for _, piece in ipairs(pieces) do
    if not failure and piece[1] <= stream.next and stream.next < piece[1] + #piece[2] then
      failure = requests.read(connection, rule, piece[1], piece[2])
    end
  end
  if not failure then
    unacknowledged.add(pieces, start, data:sub(start - offset + 1, last))
  elseif connection.is_http and rule.any_http then
    connection.mode, connection.requests, failure = "any_http", framing.new_stream(stream.first_seq), nil
  end
  return failure or PASS
end

local function check_client_data(connection, offset, data)
  local stream, stop = connection.requests, offset + #data
  if offset >= connection.client_end and stop <= stream.next then
    return PASS -- new data inside a body
  end
  local pieces, size = unacknowledged.load(connection.acknowledged)
  if unacknowledged.conflicts(pieces, offset, data) then
    return "a retransmission differs from the original"
  elseif stop <= stream.next then
    return PASS
  elseif size + #data > (offset > stream.next and MAX_OUT_OF_ORDER or MAX_UNACKNOWLEDGED) then
    return DROP
  end
  local verdict = PASS
  if offset > stream.next then
    unacknowledged.add(pieces, offset, data) -- The server cannot read it until the gap is filled.
  else
    verdict = read_in_order(connection, offset, data, pieces)
  end
  connection.client_end = math.max(connection.client_end, stop)
  unacknowledged.save(connection.mode == "http" and verdict == PASS and pieces or {})
  return verdict
end

local function check_client(connection, segment)
  local stream = connection.requests
  local offset = segments.offset(segment.seq, stream.first_seq, connection.acknowledged)
  local stop = offset + #segment.data
  if segment.urgent then
    return "TCP urgent data" -- The server's kernel would remove a byte from the request.
  elseif connection.mode == "tls" then
    return stop <= MAX_CLIENT_HELLO or "ClientHello too long"
  elseif offset < -1 or (segment.fin and (offset > stream.next or stop < connection.client_end)) then
    return DROP -- The offset -1 is a keep-alive probe before any data.
  end
  local verdict = segment.data == "" or check_client_data(connection, offset, segment.data)
  if verdict == PASS and segment.fin and connection.mode == "http" and framing.is_inside_head(stream) then
    return "incomplete request" -- Some servers take the end of the stream for the end of the head.
  end
  return verdict
end

local function check(connection, segment)
  local from_client = segment.sender == connection.client
  if connection.mode == "rejected" then
    return DROP
  elseif segment.syn then
    return check_handshake(connection, segment)
  elseif not connection.requests then
    -- A server that still has an earlier connection from this port answers the SYN with a plain ACK.
    return (not from_client and segment.data == "") or "the connection is older than the rule's TLS entries"
  elseif connection.mode == "tunnel" then
    return PASS
  elseif connection.mode == "any_http" then
    local allowed = not from_client or segment.data == "" or rules.current().any_http
    return allowed and PASS or "the rule no longer allows all HTTP"
  end
  return (from_client and check_client or check_server)(connection, segment)
end

-- `client_end` is the end of the last segment that was inspected or stored; `server_end` of the last one seen.
local function new_connection(client)
  return { mode = "http", client = client, acknowledged = 0, client_end = 0, server_end = 0, pending = "" }
end

-- Return whether the packet passes.
function M.inspect(frame)
  local segment, stored = segments.decode(frame), engine.get_string("connection")
  if segment.rst then
    return PASS
  end
  local connection = stored and engine.decode(stored) or new_connection(segment.sender)
  local verdict = check(connection, segment)
  if type(verdict) == "string" then
    local head = connection.requests and connection.requests.head
    events.log_rejected(rules.current(), head and requests.parse(head), verdict, frame:sub(1, segment.header_size))
    connection, verdict = { mode = "rejected" }, DROP
  end
  local encoded = engine.encode(connection)
  if encoded ~= stored then
    engine.set_string("connection", encoded)
  end
  -- A SYN that reuses the port of a rejected connection is only dropped, so that its retransmission succeeds.
  engine.set_integer("verdict", not segment.syn and VERDICTS[connection.mode] or 0)
  return verdict
end

return M
