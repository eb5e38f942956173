-- The script that each tenant runs for every packet. Suricata drops the packet unless match() returns 1.
-- An error in any of these modules leaves the verdict at "rejected" (see signatures.py), and so fails closed.

package.path = "./?.lua"

function init()
  return { packet = "true", flowvar = { "connection", "unacknowledged" }, flowint = { "verdict" } }
end

local function inspect(args)
  -- Loaded on first use, because Suricata runs this file again for all tenants whenever one changes.
  return require("connection").inspect(require("engine").frame(args))
end

function match(args)
  -- After an uncaught error, Suricata 8 would pass a packet that has no flow, such as an IP fragment.
  local succeeded, passes = pcall(inspect, args)
  return succeeded and passes and 1 or 0
end
