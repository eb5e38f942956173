-- Append HTTP events to Suricata's log, in its EVE format.
-- No header other than Host and User-Agent is logged, because headers carry credentials.

local engine = require("engine")

local M = {}

local MAX_TEXT = 2048
local PER_MINUTE = { allowed = 6000, rejected = 600, sample = 60 } -- requests, for each rule
local SIGNATURE_IDS = { rejected = 2, allowed = 100, packet = 101 }
local BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

local budgets = {}

local function escape(character)
  return ("\\u%04x"):format(character:byte())
end

local function json(value)
  if type(value) == "string" then
    return '"' .. value:sub(1, MAX_TEXT):gsub('[%c"\\\128-\255]', escape) .. '"'
  elseif type(value) == "number" then
    return ("%.0f"):format(value)
  end
  local items = {}
  for key, item in pairs(value) do
    items[#items + 1] = (value[1] and "" or '"' .. key .. '":') .. json(item)
  end
  table.sort(items)
  return (value[1] and "[%s]" or "{%s}"):format(table.concat(items, ","))
end

local function base64(bytes)
  return (bytes:gsub("..?.?", function(group)
    local a, b, c = group:byte(1, 3)
    local number, text = a * 0x10000 + (b or 0) * 0x100 + (c or 0), ""
    for index = 0, #group do
      local digit = math.floor(number / 64 ^ (3 - index)) % 64 + 1
      text = text .. BASE64:sub(digit, digit)
    end
    return text .. ("="):rep(3 - #group)
  end))
end

-- Return whether an event of this kind may be logged, and how many were suppressed before it, if any.
local function take_budget(kind)
  local minute, budget = math.floor(engine.timestamp() / 60), budgets[kind] or {}
  budgets[kind] = budget
  budget.minute, budget.used = minute, budget.minute == minute and budget.used + 1 or 1
  local available, suppressed = budget.used <= PER_MINUTE[kind], budget.suppressed
  budget.suppressed = not available and (suppressed or 0) + 1 or nil
  return available, suppressed
end

-- Suricata's Lua API writes IPv6 addresses in full. Shorten them as in RFC 5952.
local function shorten(address)
  if not address:find(":") then
    return address
  end
  address = ":" .. address:gsub("%f[%x]0+(%x)", "%1") .. ":"
  for zeros = 8, 2, -1 do
    local first, last = address:find((":0"):rep(zeros) .. ":", 1, true)
    if first then
      return address:sub(2, first - 1) .. "::" .. address:sub(last + 1, -2)
    end
  end
  return address:sub(2, -2)
end

local function write(event)
  local seconds, microseconds = engine.timestamp()
  local _, source, destination, _, source_port, destination_port = engine.flow_tuple()
  event.src_ip, event.src_port = shorten(source), source_port
  event.dest_ip, event.dest_port = shorten(destination), destination_port
  event.proto, event.flow_id = "TCP", engine.flow_id()
  event.vlan, event.tenant_id = { engine.revision() }, engine.revision()
  local time = os.date("%Y-%m-%dT%H:%M:%S.%%06d%z", seconds):format(microseconds)
  local file = io.open(engine.log_path() .. os.date("/eve-%Y-%m-%d.json"), "a")
  if file then
    file:write('{"timestamp":"' .. time .. '",' .. json(event):sub(2) .. "\n")
    file:close()
  end
end

local function describe(request, url)
  return {
    hostname = request.hostname,
    http_port = request.port,
    url = url,
    http_method = request.method,
    http_user_agent = request.user_agent,
    protocol = request.version,
  }
end

local function new_alert(kind, signature, request)
  return {
    event_type = "alert",
    app_proto = request and "http",
    http = request and describe(request, request.target),
    alert = {
      action = kind == "allowed" and "allowed" or "blocked",
      gid = 1,
      signature_id = SIGNATURE_IDS[kind],
      rev = 0,
      signature = signature,
      category = "",
      severity = 3,
    },
  }
end

local function without_query(request)
  return request.target:match("^[^?]*"):sub(1, 1024)
end

function M.log_allowed(rule, request)
  local available, suppressed = take_budget("sample")
  if available then
    write({ event_type = "http", http = describe(request, without_query(request)), suppressed = suppressed })
  end
  if rule.logged then
    available, suppressed = take_budget("allowed")
    if available then
      local event = new_alert("allowed", "Allow by " .. rule.policy .. " " .. rule.name, request)
      event.suppressed = suppressed
      write(event)
    end
  end
end

-- `request` is nil for data that is not HTTP. `headers` are the packet's bytes before the TCP payload.
function M.log_rejected(rule, request, reason, headers)
  local available, suppressed = take_budget("rejected")
  if not available then
    return
  end
  local event = new_alert("rejected", "Reject by " .. rule.policy .. " " .. rule.name, request)
  event.reason, event.suppressed = reason, suppressed
  write(event)
  -- Tools written for upstream Antrea look for an alert with the policy alone and the packet.
  local line = request and table.concat({ request.method, without_query(request), request.version }, " ")
  event = new_alert("packet", "Reject by " .. rule.policy, request)
  event.http, event.packet, event.packet_info = nil, base64(headers .. (line or "")), { linktype = 1 }
  write(event)
end

return M
