-- The script that each tenant runs for every packet. Suricata drops the packet unless match() returns 1,
-- so an error in any of these modules fails closed.

package.path = "./?.lua"
jit.off() -- The work is in string functions, and a compiler for each tenant would only cost memory.

function init()
  return { packet = "true", flowvar = { "connection", "unacknowledged" }, flowint = { "verdict" } }
end

function match(args)
  -- Loaded on first use, because Suricata runs this file again for all tenants whenever one changes.
  return require("connection").inspect(args.packet) and 1 or 0
end
