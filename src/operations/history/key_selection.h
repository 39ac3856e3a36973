// KeySelection is a set of keys, given one by one, as prefixes, or as globs in which * and ? don't match a slash. Pure.
#pragma once

#include <map>
#include <string>
#include <vector>

namespace holdfast::history {

struct KeySelection {
  std::vector<std::string> keys = {}, prefixes = {}, patterns = {};

  bool contains(const std::string& key) const;
  // Returns the start and the end of disjoint ranges that cover the selection, as in a RangeRequest.
  std::map<std::string, std::string> ranges() const;
};

}  // namespace holdfast::history
