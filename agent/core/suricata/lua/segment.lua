-- Decode the TCP segment in an Ethernet frame. LuaJIT and Lua 5.4 share no bit operations, so this uses none.

local M = {}

local VLAN, IPV4, IPV6, TCP = 0x8100, 0x0800, 0x86dd, 6
local IPV6_EXTENSIONS = { [0] = true, [43] = true, [60] = true }

local function u16(frame, at)
  local high, low = frame:byte(at, at + 1)
  return high * 0x100 + low
end

local function u32(frame, at)
  return u16(frame, at) * 0x10000 + u16(frame, at + 2)
end

-- Return the source address, the protocol, and the first and last position of the IP payload.
local function decode_ip(frame)
  local ip = u16(frame, 13) == VLAN and 19 or 15
  local kind = u16(frame, ip - 2)
  if kind == IPV4 then
    return frame:sub(ip + 12, ip + 15), frame:byte(ip + 9), ip + frame:byte(ip) % 16 * 4, ip + u16(frame, ip + 2) - 1
  end
  assert(kind == IPV6)
  local protocol, first = frame:byte(ip + 6), ip + 40
  while IPV6_EXTENSIONS[protocol] do
    protocol, first = frame:byte(first), first + (frame:byte(first + 1) + 1) * 8
  end
  return frame:sub(ip + 8, ip + 23), protocol, first, ip + 39 + u16(frame, ip + 4)
end

function M.decode(frame)
  local address, protocol, tcp, last = decode_ip(frame)
  assert(protocol == TCP and last <= #frame)
  local data, flags = tcp + math.floor(frame:byte(tcp + 12) / 16) * 4, frame:byte(tcp + 13)
  return {
    sender = address .. frame:sub(tcp, tcp + 1),
    seq = u32(frame, tcp + 4),
    ack = flags % 0x20 >= 0x10 and u32(frame, tcp + 8),
    fin = flags % 0x02 >= 0x01,
    syn = flags % 0x04 >= 0x02,
    rst = flags % 0x08 >= 0x04,
    urgent = flags % 0x40 >= 0x20,
    header_size = data - 1,
    data = frame:sub(data, last),
  }
end

-- Convert a sequence number, which wraps, to the stream offset that is closest to `near`.
function M.offset(seq, first_seq, near)
  return near + (seq - first_seq - near + 0x80000000) % 0x100000000 - 0x80000000
end

return M
