// plan_namespace() decides which writes bring a deleted Kubernetes namespace back while the controllers run, and in
// which order. All functions are pure. Their keys are relative to kube-apiserver's --etcd-prefix: "pods/shop/web".
#pragma once

#include <map>
#include <string>
#include <vector>

#include "history/undo_writer.h"
#include "mvcc/key_value.h"

namespace holdfast::history {

using StoredObjects = std::map<std::string, mvcc::KeyValue>;
struct NamespaceState {
  std::string key;     // of the Namespace object
  StoredObjects past;  // that object, and all in the namespace
  // The same keys, their kubernetes::outside_dependency(), and the services of all namespaces.
  StoredObjects present = {};
};

// Returns why nothing may be written, or "". `may_merge` accepts a newer namespace of the same name.
std::string namespace_refusal(const NamespaceState& state, bool may_merge);

struct NamespacePlan {
  std::vector<UndoWrite> writes;
  std::vector<std::string> omitted;             // keys
  std::map<std::string, std::string> problems;  // by key
  std::vector<std::string> unbound;             // claims whose volumes Kubernetes has yet to bind again
  size_t unreadable = 0;                        // restored objects whose owners are unknown
};
NamespacePlan plan_namespace(const NamespaceState& state);

}  // namespace holdfast::history
