-- Check each HTTP/1 request of a connection against the rule.

local allowlist = require("allowlist")
local events = require("events")
local framing = require("framing")
local responses = require("responses")

local M = {}

local MAX_METHOD = 32
local REQUEST_LINE = "^(%a[%w_.-]*) ([^%c ]+) (HTTP/1%.[01])$"
local HTTP2_PREFACE = "PRI * HTTP/2.0"
local FORBIDDEN, NOT_HTTP = "no entry of l7Protocols matches", "not an HTTP/1 request"

local function split_port(authority)
  local name, port = authority:match("^(.*):(%d?%d?%d?%d?%d?)$")
  return (name or authority):lower(), tonumber(port)
end

-- Return the request in a possibly incomplete head, or nil if its first line is not a request line.
function M.parse(head)
  local method, target, version = head.line:match(REQUEST_LINE)
  if not method or #method > MAX_METHOD then
    return nil
  end
  local request = { method = method, target = target, version = version, user_agent = head.user_agent }
  request.is_connect = method:upper() == "CONNECT"
  -- Proxies route by the host in the target, so it takes precedence over the Host header.
  local authority = target:match(request.is_connect and "^[^/?#]+$" or "^%a[%w+.-]*://([^/?#]*)")
  if not authority and target:sub(1, 1) ~= "/" and target ~= "*" then
    return nil
  end
  request.authority = authority or head.host
  if request.authority then
    request.hostname, request.port = split_port(request.authority)
  end
  return request
end

local function check_head(connection, rule, head)
  local request = M.parse(head)
  local chunked = head["transfer-encoding"]
  if not allowlist.allows(rule.allowed, request) then
    return FORBIDDEN
  elseif head.host and split_port(head.host) ~= request.hostname then
    return "the Host header and the target name different hosts"
  elseif chunked and request.version == "HTTP/1.0" then
    return "ambiguous Transfer-Encoding"
  elseif request.is_connect and (chunked or tonumber(head["content-length"] or 0) > 0) then
    return "CONNECT with a body"
  end
  events.log_allowed(rule, request)
  return responses.expect(connection, request, head)
end

local function new_handler(connection, rule)
  return {
    partial_line = function(text)
      local method, rest = text:match("^(%u[%u%d_.-]*)(.*)")
      if text ~= "" and not (method and #method <= MAX_METHOD and (rest == "" or rest:find("^ %C*$"))) then
        return NOT_HTTP
      end
    end,
    start_line = function(line)
      local request = M.parse(connection.requests.head)
      if request or line == HTTP2_PREFACE then
        connection.is_http = true
      end
      connection.tunnel_offered = nil
      return not request and NOT_HTTP or nil
    end,
    head = function(head)
      return check_head(connection, rule, head)
    end,
  }
end

-- Read the client's data. The arguments and results are those of framing.read.
function M.read(connection, rule, offset, data)
  local stream = connection.requests
  if not rule.http then
    return FORBIDDEN
  end
  local failure, last = framing.read(stream, offset, data, new_handler(connection, rule))
  local head = stream.head
  if not failure and head and not head.line_checked then -- A server may act before the head is complete.
    head.line_checked = true
    failure = not allowlist.allows(rule.allowed, M.parse(head), true) and FORBIDDEN or nil
  end
  return failure, last
end

return M
