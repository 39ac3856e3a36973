// Decodes a stored value, and parses it as the rules for prefixes.
#include <cstdlib>

#include "base/text.h"
#include "limits/prefix_rules.h"
#include "monitor/value_text.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast;
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  const monitor::DecodedValue decoded = monitor::decode_value("", bytes, monitor::Secrets::shown, 2000);
  for (std::string_view text : {std::string_view(decoded.kind), {decoded.text}})
    for (; !text.empty(); text.remove_prefix(utf8_length(text)))
      if (utf8_length(text) == 0 || text[0] == '\x1b' || text.size() > 2100) std::abort();
  if (const auto rules = limits::PrefixRules::parse(bytes); rules.ok())
    for (const limits::PrefixRule& rule : rules->all())
      if (rule.parts.size() == 1 && rules->find(rule.parts[0]) != &rule) std::abort();
  return 0;
}
