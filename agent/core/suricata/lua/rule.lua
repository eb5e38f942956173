-- The tenant's layer 7 rule, read from the comment lines of its rules file (see signatures.py).
-- The file is read again for each request, because reloading a tenant would erase its connections' state.

local ffi = require("ffi")

ffi.cdef([[
void *pcre2_compile_8(const char *, size_t, uint32_t, int *, size_t *, void *);
int pcre2_jit_compile_8(void *, uint32_t);
void pcre2_code_free_8(void *);
void *pcre2_match_data_create_8(uint32_t, void *);
void pcre2_match_data_free_8(void *);
int pcre2_match_8(const void *, const char *, size_t, size_t, uint32_t, void *, void *);
]])
local pcre = ffi.C -- Suricata is linked with PCRE2.
local match_data = ffi.gc(pcre.pcre2_match_data_create_8(1, nil), pcre.pcre2_match_data_free_8)

local M = {}

local cached_text, cached_rule

-- Return a function that tests a string. A PCRE error counts as no match.
local function compile(pattern)
  local code = pcre.pcre2_compile_8(pattern, #pattern, 0, ffi.new("int[1]"), ffi.new("size_t[1]"), nil)
  assert(code ~= nil and match_data ~= nil)
  code = ffi.gc(code, pcre.pcre2_code_free_8)
  pcre.pcre2_jit_compile_8(code, 1) -- If this fails, PCRE interprets the pattern.
  return function(subject)
    return pcre.pcre2_match_8(code, subject, #subject, 0, 0, match_data, nil) >= 0
  end
end

local function parse(text)
  local rule = {}
  for key, value in text:gmatch('# ([%w_]+) "([^"]*)"\n') do
    rule[key] = value
  end
  assert(rule.policy, "the rule was deleted")
  if rule.http then
    rule.allows_request, rule.allows_line = compile(rule.requests), compile(rule.request_lines)
  end
  return rule
end

-- Return the rule, or raise an error if it was deleted. The signature's revision is the tenant's VLAN ID.
function M.current()
  local file = assert(io.open("antrea-l7-networkpolicy-" .. SCRuleRev .. ".rules", "rb"))
  local text = file:read("*a")
  file:close()
  if text ~= cached_text then
    cached_rule, cached_text = parse(text), text
  end
  return cached_rule
end

return M
