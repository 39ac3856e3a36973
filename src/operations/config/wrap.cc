#include "config/wrap.h"

#include <algorithm>

namespace holdfast::config {

std::string wrap(std::string_view text, size_t indent) {
  std::string wrapped;
  size_t column = indent;
  bool follows_word = false;
  for (size_t begin = 0; begin < text.size();) {
    const bool is_verbatim = (begin == 0 || text[begin - 1] == '\n') && (text[begin] == ' ' || text[begin] == '\n');
    const size_t end = std::min(text.find_first_of(is_verbatim ? "\n" : " \n", begin), text.size());
    if (follows_word && !is_verbatim && column + 1 + end - begin <= kHelpColumns) {
      wrapped += ' ';
      ++column;
    } else if (begin > 0) {
      wrapped.append("\n").append(indent, ' ');
      column = indent;
    }
    wrapped += text.substr(begin, end - begin);
    column += end - begin;
    follows_word = !is_verbatim;
    begin = end + 1;
  }
  return wrapped;
}

}  // namespace holdfast::config
