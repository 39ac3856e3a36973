#include "history/namespace_plan.h"

#include <algorithm>
#include <utility>

#include "kubernetes/kubernetes_object.h"
#include "kubernetes/object_keys.h"

namespace holdfast::history {

namespace {

const mvcc::KeyValue* find_object(const StoredObjects& objects, const std::string& key) {
  const auto found = objects.find(key);
  return found == objects.end() ? nullptr : &found->second;
}

std::string volume_problem(const mvcc::KeyValue* volume, const std::string& claim_uid) {
  if (volume == nullptr) return "was deleted, probably with its data";
  if (!kubernetes::is_protobuf_object(volume->value))
    return "is encrypted or not protobuf, so its binding is unchecked";
  const kubernetes::VolumeBinding binding = kubernetes::parse_volume(volume->value);
  if (!binding.claim_uid.empty() && binding.claim_uid != claim_uid) return "now belongs to another claim";
  if (kubernetes::parse_meta(volume->value).is_terminating) return "is being deleted";
  return binding.phase != "Bound" && binding.reclaim_policy != "Retain" ? "may have been erased by its reclaim policy"
                                                                        : "";
}

class NamespacePlanner {
 public:
  explicit NamespacePlanner(const NamespaceState& state) : state_(state) {
    for (const auto& [key, pair] : state.past)
      objects_.push_back({&pair, find_object(state.present, key), kubernetes::parse_meta(pair.value)});
    std::ranges::stable_sort(objects_, {}, [](const Object& each) { return each.was->create_revision; });
    for (Object& object : objects_) by_uid_[object.meta.uid] = &object;
    for (const auto& [key, pair] : state.present)
      if (kubernetes::is_service(key))
        for (const std::string& name : kubernetes::allocations_of(pair.value)) holders_.emplace(name, key);
  }

  NamespacePlan run() {
    for (Object& object : objects_) examine(object);
    reserve_node_ports();
    for (const Object& object : objects_)
      if (object.fate == Fate::lives) object.is == nullptr ? restore(object) : resume_adoption(object);
    const Object* family = nullptr;
    for (auto& [order, each] : writes_) {
      each.stage = order.stage;
      each.joins_previous = std::exchange(family, order.root) == order.root;
      plan_.writes.push_back(std::move(each));
    }
    return std::move(plan_);
  }

 private:
  using enum UndoWrite::OnConflict;
  enum class Fate : uint8_t { unknown, lives, omitted, lost };
  struct Object {
    const mvcc::KeyValue *was, *is;
    kubernetes::ObjectMeta meta;
    Fate fate = Fate::unknown;
    int depth = 0;                 // the length of its chain of owners; estimated if they are unknown
    const Object* root = nullptr;  // the end of that chain
    bool has_all_owners = true;    // including its owners' owners
    size_t lost_owners = 0;
  };
  enum class Rank : uint8_t { node_ports, name_space, claim, other };
  struct Order {
    int stage = 0;
    Rank rank = Rank::other;
    const Object* root = nullptr;
    int depth = 0;
    auto operator<=>(const Order&) const = default;
  };

  void examine_owners(Object& object) {
    const std::string& key = object.was->key;
    // Any older object may own an unreadable one, and an unknown owner may be any older unreadable object.
    int depth_min = 0;
    if (object.meta.uid.empty() && key != state_.key) depth_min = unreadable_depth_ = depth_max_;
    object.root = &object;
    for (const std::string& uid : object.meta.owners) {
      Object* const owner = by_uid_[uid];
      if (owner == nullptr) {
        object.has_all_owners = false;
        depth_min = unreadable_depth_;
        continue;
      }
      examine(*owner);
      object.has_all_owners &= owner->fate == Fate::lives && owner->has_all_owners;
      object.lost_owners += owner->fate == Fate::lost;
      if (kubernetes::is_recreated_by(key, owner->was->key) ||
          (owner->fate == Fate::omitted && !kubernetes::is_claim(key)))
        object.fate = Fate::omitted;
      object.root = object.depth == 0 ? owner->root : std::max(object.root, owner->root);
      object.depth = std::max(object.depth, owner->depth + 1);
    }
    object.depth = std::max(object.depth, depth_min);
    if (object.fate == Fate::lives && !kubernetes::is_claim(key)) depth_max_ = std::max(depth_max_, object.depth);
  }

  void examine(Object& object) {
    if (object.fate != Fate::unknown) return;
    const std::string& key = object.was->key;
    object.fate = object.meta.is_terminating || object.was->lease ? Fate::omitted : Fate::lives;
    examine_owners(object);
    if (object.fate == Fate::omitted) {
      if (object.is == nullptr) plan_.omitted.push_back(key);
      if (kubernetes::is_claim(key))
        plan_.problems[key] =
            "it was already Terminating, so its workload may get an empty volume; try --to-revision=" +
            std::to_string(object.was->mod_revision.value - 1);
    } else if (std::string why = obstacle(object); !why.empty()) {
      object.fate = Fate::lost;
      if (key != state_.key && !kubernetes::is_derived(key, object.meta) && !kubernetes::is_namespace_default(key))
        plan_.problems[key] = std::move(why);
    } else if (!kubernetes::is_protobuf_object(object.was->value) &&
               (kubernetes::is_claim(key) || kubernetes::is_service(key))) {
      plan_.problems[key] = std::string("it is encrypted or not protobuf, so check its ") +
                            (kubernetes::is_claim(key) ? "volume" : "IP and ports") + " yourself";
    } else if (kubernetes::is_claim(key)) {
      check_volume(object);
    }
  }

  std::string obstacle(const Object& object) const {
    const std::string& key = object.was->key;
    if (object.is != nullptr) {
      const kubernetes::ObjectMeta now = kubernetes::parse_meta(object.is->value);
      if (now.is_terminating) return "it is being deleted";
      if (now.uid.empty() || object.meta.uid.empty()) {
        if (object.is->create_revision != object.was->create_revision && object.is->value != object.was->value)
          return "its value differs and is encrypted or CBOR, so it may be a newer object";
      } else if (now.uid != object.meta.uid) {
        return "a newer object has its name";
      }
    } else if (!kubernetes::is_claim(key) && object.lost_owners > 0 &&
               object.lost_owners == object.meta.owners.size()) {
      return "its owners can't be restored, so the garbage collector would delete it";
    }
    if (kubernetes::is_service(key)) {
      for (const std::string& name : kubernetes::allocations_of((object.is != nullptr ? object.is : object.was)->value))
        for (auto [holder, end] = holders_.equal_range(name); holder != end; ++holder)
          if (holder->second != key) return "its " + name + " now belongs to " + holder->second;
    } else if (const std::string definition = kubernetes::outside_dependency(key, object.was->value);
               !kubernetes::is_claim(key) && !definition.empty()) {
      if (object.is == nullptr && !state_.present.contains(definition)) return "first restore " + definition;
    }
    return "";
  }

  // A Released volume still has its claim's UID, so Kubernetes binds it again. A claim whose volume is gone is restored
  // too, or its workload would start on a new, empty volume.
  void check_volume(const Object& claim) {
    const std::string key = kubernetes::outside_dependency(claim.was->key, claim.was->value);
    if (key.empty()) return;
    const mvcc::KeyValue* const volume = find_object(state_.present, key);
    if (const std::string why = volume_problem(volume, claim.meta.uid); !why.empty())
      plan_.problems[claim.was->key] = key + " " + why;
    else if (kubernetes::parse_volume(volume->value).phase != "Bound")
      plan_.unbound.push_back(claim.was->key);
  }

  // kube-apiserver repairs its allocator only every three minutes, and would hand the ports out again until then.
  void reserve_node_ports() {
    const mvcc::KeyValue* const allocator = find_object(state_.present, kubernetes::kNodePortsKey);
    if (allocator == nullptr) return;
    std::string value = allocator->value;
    for (const Object& object : objects_)
      if (object.fate == Fate::lives && kubernetes::is_service(object.was->key))
        for (const uint64_t port : kubernetes::node_ports_of((object.is != nullptr ? object.is : object.was)->value))
          value = kubernetes::with_node_port(value, port);
    if (value != allocator->value)
      writes_.emplace(Order{.rank = Rank::node_ports},
                      UndoWrite{"update", kubernetes::kNodePortsKey, value, {}, allocator->mod_revision, {}, stop});
  }

  void restore(const Object& object) {
    const std::string& key = object.was->key;
    UndoWrite put{"restore", key, object.was->value};
    // In a namespace that didn't exist a moment ago, any other object is a controller's blank substitute.
    put.on_conflict = key == state_.key                          ? stop
                      : kubernetes::is_derived(key, object.meta) ? ignore
                      : !state_.present.contains(state_.key)     ? overwrite
                      : kubernetes::is_namespace_default(key)    ? ignore
                                                                 : report;
    plan_.unreadable += object.meta.uid.empty();
    // If the garbage collector sees an object before its owner, it examines the owner. It then deletes that owner if it
    // remembers the deletion of the owner's owner. So from the third generation on, each has a stage of its own.
    Order order{std::max(object.depth - 1, 0), key == state_.key ? Rank::name_space : Rank::other, object.root,
                object.depth};
    // Before its owner, a claim would be garbage. After it, a StatefulSet would have created an empty one.
    if (kubernetes::is_claim(key) && kubernetes::is_protobuf_object(object.was->value)) {
      if (object.depth > 0 && object.has_all_owners)
        writes_.emplace(Order{.stage = object.depth},
                        UndoWrite{.action = "adopt", .key = key, .value = put.value, .on_conflict = overwrite});
      put.value = kubernetes::without_owners(object.was->value);
      order = {.rank = Rank::claim, .root = &object};
    }
    writes_.emplace(order, std::move(put));
  }

  // An earlier run may have restored a claim, but not its owner references.
  void resume_adoption(const Object& object) {
    const mvcc::KeyValue &was = *object.was, &is = *object.is;
    if (!kubernetes::is_claim(was.key) || !object.has_all_owners || is.create_revision == was.create_revision) return;
    const std::string value = kubernetes::with_owners_of(is.value, was.value);
    if (kubernetes::parse_meta(is.value).owners.empty() && !kubernetes::parse_meta(value).owners.empty())
      writes_.emplace(Order{.stage = object.depth}, UndoWrite{"adopt", was.key, value, {}, is.mod_revision});
  }

  const NamespaceState& state_;
  std::vector<Object> objects_;  // in the order of creation, so pointers to them compare by age
  std::map<std::string, Object*> by_uid_;
  std::multimap<std::string, std::string> holders_;  // the services' keys, by kubernetes::allocations_of()
  std::multimap<Order, UndoWrite> writes_;
  int depth_max_ = 0, unreadable_depth_ = 0;  // among the objects examined so far
  NamespacePlan plan_;
};

}  // namespace

std::string namespace_refusal(const NamespaceState& state, bool may_merge) {
  const mvcc::KeyValue *was = find_object(state.past, state.key), *is = find_object(state.present, state.key);
  if (was == nullptr) return "the namespace didn't exist then; check --etcd-prefix, or go further back";
  if (is == nullptr || is->value == was->value) return "";
  const kubernetes::ObjectMeta now = kubernetes::parse_meta(is->value);
  if (now.is_terminating)
    return "the namespace is still Terminating, so Kubernetes would delete its objects again; wait until it is gone";
  if (may_merge || (!now.uid.empty() && now.uid == kubernetes::parse_meta(was->value).uid)) return "";
  return std::string(now.uid.empty() ? "the namespace is encrypted, and may be Terminating or a newer one"
                                     : "the namespace was created again") +
         "; delete it first, or add --only-deleted to restore only the objects that it lacks";
}

NamespacePlan plan_namespace(const NamespaceState& state) { return NamespacePlanner(state).run(); }

}  // namespace holdfast::history
