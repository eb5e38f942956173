-- Find the HTTP/1 messages in one direction of a connection (RFC 9112).
--
-- The grammar is strict: a message is an error if two servers could disagree about where it ends.
-- Bodies are skipped, and only the headers in FIELDS are kept. A stream is a table with:
--
--   next      the offset of the next byte to read; during a body it is ahead of the data received
--   expects   the name of the reader for the next line
--   partial   the beginning of that line
--   head      the start line and headers of the current message, until its empty line
--
-- A handler has the functions partial_line(text), start_line(line) and head(head). Each returns an error
-- message or nil, like the functions here. head() sets head.bodiless if no body can follow.

local M = {}

local MAX_HEAD, MAX_START_LINE, MAX_LINE, MAX_BODY = 65536, 32768, 1024, 2 ^ 48
local FIELDS = { host = true, upgrade = true, ["content-length"] = true, ["transfer-encoding"] = true }
local FIELD = "^([%w!#$%%&'*+.^_`|~-]+):([^\r%z]*)"

local readers = {}

function M.new_stream(first_seq)
  return { first_seq = first_seq, next = 0, expects = "start_line", partial = "" }
end

local function trim(value)
  local first = value:find("[^ \t]")
  return first and value:match("^.*[^ \t]", first) or ""
end

local function split_field(line)
  local name, value = line:match(FIELD)
  if name and #name + 1 + #value == #line then
    return name:lower(), value
  end
end

local function end_head(stream, handler)
  local head = stream.head
  local length, coding = head["content-length"], head["transfer-encoding"]
  if coding and (length or coding:lower() ~= "chunked") then
    return "ambiguous Transfer-Encoding"
  elseif length and not (length:find("^%d+$") and tonumber(length) < MAX_BODY) then
    return "invalid Content-Length"
  end
  local failure = handler.head(head)
  if failure then
    return failure
  end
  stream.head, stream.expects = nil, "start_line"
  if head.bodiless then
    return
  elseif coding then
    stream.expects = "chunk_size"
  elseif length then
    stream.next = stream.next + tonumber(length)
  end
end

function readers.start_line(stream, line, crlf, handler)
  if #line > MAX_START_LINE then
    return "request line too long"
  elseif line ~= "" then
    stream.head = { line = line, crlf = crlf, start = stream.next - #line - (crlf and 2 or 1) }
    stream.expects = "header"
    return handler.start_line(line)
  end
end

function readers.header(stream, line, crlf, handler)
  local head = stream.head
  if crlf ~= head.crlf then
    return "mixed line endings"
  elseif line == "" then
    return end_head(stream, handler)
  end
  local name, value = split_field(line)
  if not name or #name > MAX_LINE then
    return "malformed header"
  elseif FIELDS[name] then
    if head[name] or #line > MAX_LINE then
      return "repeated or oversized " .. name .. " header"
    end
    head[name] = trim(value)
  elseif name == "user-agent" then
    head.user_agent = trim(value:sub(1, 256))
  end
end

function readers.chunk_size(stream, line, crlf)
  if not crlf or #line > MAX_LINE then
    return "malformed chunk"
  end
  local digits, rest = line:match("^(%x+)[ \t]*(.*)")
  -- In Lua 5.4, a longer hexadecimal number would wrap around.
  local size = digits and #digits:match("^0*(.*)") < 16 and tonumber("0x" .. digits)
  if not size or size >= MAX_BODY or not (rest == "" or rest:gsub('"[^%c"\\]*"', "q"):find('^;[^%c"]*$')) then
    return "malformed chunk"
  end
  stream.next, stream.expects = stream.next + size, size > 0 and "chunk_end" or "trailer"
end

function readers.chunk_end(stream, line, crlf)
  if line ~= "" or not crlf then
    return "malformed chunk"
  end
  stream.expects = "chunk_size"
end

function readers.trailer(stream, line, crlf)
  local name = split_field(line)
  if crlf and line == "" then
    stream.expects = "start_line"
  elseif not crlf or not name or FIELDS[name] then
    return "malformed trailer"
  end
end

local function keep_partial(stream, text, handler)
  stream.partial = text
  local line = text:sub(-1) == "\r" and text:sub(1, -2) or text
  if stream.expects == "start_line" then
    return #line > MAX_START_LINE and "request line too long" or handler.partial_line(line)
  elseif #line > MAX_LINE then
    local name = (stream.expects == "header" or stream.expects == "trailer") and split_field(line)
    if not name or FIELDS[name] or #name > MAX_LINE then
      return "malformed or oversized line"
    end
    stream.partial = name .. ":" .. text:sub(#line + 1) -- The value so far is valid, and is not needed.
  end
end

-- Read `data`, which begins at `offset` <= stream.next. Also returns the position of the last byte read.
function M.read(stream, offset, data, handler)
  local failure, last
  while not failure and stream.next < offset + #data do
    local first = stream.next - offset + 1
    local newline = data:find("\n", first, true)
    last = newline or #data
    local text = stream.partial .. data:sub(first, last)
    stream.next, stream.partial = offset + last, ""
    if stream.head and stream.next - stream.head.start > MAX_HEAD then
      failure = "request head too long"
    elseif newline then
      local crlf = text:sub(-2) == "\r\n"
      failure = readers[stream.expects](stream, text:sub(1, crlf and -3 or -2), crlf, handler)
    else
      failure = keep_partial(stream, text, handler)
    end
  end
  return failure, last
end

function M.is_inside_head(stream)
  return stream.head ~= nil or (stream.expects == "start_line" and stream.partial ~= "")
end

return M
