-- What the other scripts need from Suricata. Version 7 has LuaJIT and global functions; version 8 has
-- Lua 5.4 and libraries. An agent does not know which of them the antrea-suricata Pod runs.

local M = {}

if jit then
  local buffer = require("string.buffer")
  local INDEXES = { connection = 0, unacknowledged = 1, verdict = 0 } -- their positions in inspect.lua

  jit.off() -- The work is in string functions, and a compiler for each tenant would only cost memory.
  M.encode, M.decode = buffer.encode, buffer.decode
  M.timestamp, M.flow_tuple, M.flow_id, M.log_path = SCPacketTimestamp, SCFlowTuple, SCFlowId, SCLogPath

  function M.frame(args)
    return args.packet
  end
  function M.revision()
    return SCRuleRev
  end
  function M.get_string(name)
    return (SCFlowvarGet(INDEXES[name]))
  end
  function M.set_string(name, value)
    assert(not select(2, SCFlowvarSet(INDEXES[name], value, #value)))
  end
  function M.set_integer(name, value)
    SCFlowintSet(INDEXES[name], value)
  end
else
  local flow, packet = require("suricata.flow"), require("suricata.packet")
  local flowint, flowvar = require("suricata.flowint"), require("suricata.flowvar")
  local serialization = require("serialization")

  M.encode, M.decode = serialization.encode, serialization.decode
  M.log_path = require("suricata.config").log_path

  function M.timestamp()
    return packet.get():timestamp()
  end
  function M.flow_tuple()
    return flow.get():tuple()
  end
  function M.flow_id()
    return flow.get():id()
  end
  function M.frame()
    return packet.get():packet()
  end
  function M.revision()
    return require("suricata.rule").get_rule():rev()
  end
  function M.get_string(name)
    return (flowvar.get(name):value())
  end
  function M.set_string(name, value)
    flowvar.get(name):set(value, #value)
  end
  function M.set_integer(name, value)
    flowint.get(name):set(value)
  end
end

return M
