// WatchGroups coalesces client watchers that select the same events into a group, which is served by a single upstream
// watcher (PRX-06; docs/decisions/0070).
//
// Each new watcher is first created upstream with its own token, so that the cluster checks its permissions and sends
// its past events. It joins a matching group of the same user once it has caught up with that group, so the cluster
// cancels a group when its subscribers lose their permission. When the group's upstream watcher is recreated after a
// disconnect, the other subscribers start over with their own tokens.
//
// EventBatch encodes a response with events once for all watchers of a group.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/shared_bytes.h"
#include "client/watcher.h"
#include "proxy/upstream.h"

namespace holdfast::proxy {

// Encodes a response with events once for all watchers of a group.
class EventBatch {
 public:
  explicit EventBatch(const pb::WatchResponse& response) : response_(response) {}

  // Returns WatchResponses without a watch id, with the events from `revision` on. There are several fragments if the
  // events exceed `bytes_max` (WAT-15).
  const std::vector<SharedBytes>& messages(int64_t revision, size_t bytes_max);
  int64_t first_revision() const { return response_.events().begin()->kv().mod_revision(); }
  int64_t last_revision() const { return response_.events().rbegin()->kv().mod_revision(); }

 private:
  const pb::WatchResponse& response_;
  std::map<std::pair<int, size_t>, std::vector<SharedBytes>> encoded_;  // by first event and limit
};

// True if the cluster has cancelled a running watcher, because its user has lost the permission.
bool is_revocation(const pb::WatchResponse& response);

class WatchGroups {
  class Group;

 public:
  // A client's watcher. Its methods may remove and destroy any subscribers, including itself.
  class Subscriber {
   public:
    // `caller` and its `principal` (Logins::principal_of()) must outlive the subscriber. The keys in `request` are those
    // of the client, without the namespace.
    Subscriber(const ClientIdentity& caller, const std::string& principal, const pb::WatchCreateRequest& request);
    virtual ~Subscriber() = default;

    // The first revision that the subscriber hasn't seen; 0 until it is known.
    int64_t next_revision() const { return next_; }

    // The cluster has accepted the watcher. May be called again later.
    virtual void on_created(const pb::ResponseHeader& header) = 0;
    // Delivers events. Return false if the subscriber can't take them now: it then leaves its group, and gets these
    // events again after it is passed to add(). Unlike the other callbacks, this one must not remove subscribers.
    virtual bool on_events(EventBatch& events) = 0;
    // The subscriber has all events up to the header's revision.
    enum class Progress : uint8_t { periodic, requested };
    virtual void on_progress(const pb::ResponseHeader& header, Progress kind) = 0;
    // The subscriber has been removed. `last` has `canceled` set if the cluster ended only this watcher, and is empty
    // if the stream failed.
    virtual void on_end(const absl::Status& status, const pb::WatchResponse& last) = 0;

   private:
    friend class WatchGroups;
    const ClientIdentity& caller_;
    const std::string& principal_;
    const std::string selection_;  // an encoded request with the fields that choose the events
    int64_t next_;
    uint64_t number_ = 0;
    Group* group_ = nullptr;
  };

  // `upstream` must outlive the groups. All subscribers must be removed before they are destroyed.
  explicit WatchGroups(const Upstream& upstream);
  ~WatchGroups();

  // Watches from the subscriber's next revision. Its methods run in later tasks.
  void add(Subscriber& subscriber);
  // Does nothing if it isn't added.
  void remove(Subscriber& subscriber);
  // Requests a progress notification (Progress::requested). The cluster may not respond (WAT-17).
  void request_progress(const Subscriber& subscriber);

 private:
  // What groups must have in common to be merged: the selection, the principal, and whether a leader is required.
  using Kind = std::tuple<std::string, std::string, bool>;
  // With the revision from which the group will still send all events.
  using Position = std::pair<Kind, int64_t>;
  void schedule();
  void run_scheduled();

  const Upstream& upstream_;
  env::Gauge& merged_watchers_;
  env::Counter& merged_events_;
  uint64_t last_number_ = 0;                           // of subscribers and groups
  std::map<ClientIdentity, client::Watcher> streams_;  // they own the groups
  std::map<Position, Group*> joinable_;

  // Work for run_scheduled().
  std::map<uint64_t, Subscriber*> waiting_;  // without a group
  std::set<ClientIdentity> progress_wanted_;
  std::set<ClientIdentity> maybe_unused_;
  env::TimerId timer_ = 0;
};

}  // namespace holdfast::proxy
