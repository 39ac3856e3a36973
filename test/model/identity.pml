/* Bootstrap, replacement and the identity rules with automatic membership (docs/decisions/0100 and 0117).
 *
 *     python3 -I -m pytest test/model -s -k two_rounds    # prints the shortest counterexample without that rule
 *
 * Three machines have the listed URLs. A fourth can run a clone. Raft is abstract: a quorum has at most two members, so
 * one atomic step of a pair elects a leader and commits an entry. There are no terms, uncommitted entries or learners.
 * Any step can be delayed forever, which covers partitions and downtime.
 *
 * A RULE reads only a process's own state and what its peers send. Only ASSUME and CHECK read the ghost variables.
 * Not modelled: timers, rules 4 to 6, URL changes, corruption, marker files, rule 10, and three late volumes.
 */

mtype = {
  /* Rules. -DWITHOUT=name removes one. */
  random_ids, all_respond, two_rounds, foreign_settings, history_check, directory_check, stay_for_quorum,
  incarnations, remember_duplicate, remember_acks, keep_committed,
  /* Assumptions, which exclude what the rules can't handle. -DDROP=name removes one. */
  data_remains, witness, one_of_two, sole_witness, original_first, no_sole_clone, time_to_repair,
  /* Properties. -DONLY=name checks only one. */
  one_cluster,     /* all commits belong to one cluster ID */
  one_process,     /* no two live processes have taken part in commits under one member ID */
  no_lost_write,   /* a leader that commits has all earlier commits, so the history never forks */
  copy_kept,       /* no leader overwrites a committed entry, even after a fork */
  quorum_survives, /* after late mounts, the members can elect a leader when all restart */
  /* Milestones. -DONLY=name fails when the model reaches it. */
  formed, written, replaced, grown, moved, caught_up, gave_up, repaired
};
#ifndef WITHOUT
#define WITHOUT 0
#endif
#ifndef DROP
#define DROP 0
#endif
#ifndef ONLY
#define ONLY 0
#endif
#define RULE(name) (WITHOUT != name)
#define ASSUME(name, holds) (DROP == name || (holds))
#define WHEN(condition, action) if :: (condition) -> action :: else fi
#define FAIL(name) printf("FAILED: %e\n", name); assert(false)
#define CHECK(name, holds) WHEN((ONLY == 0 || ONLY == name) && !(holds), FAIL(name))
#define REACH(name, holds) WHEN(ONLY == name && (holds), FAIL(name))

#define WIPE 1
#define LATE 2
#define ROLLBACK 4
#define COPY 8
#ifndef FAULTS
#define FAULTS (WIPE | LATE | ROLLBACK | COPY)
#endif
#ifndef BUDGET
#define BUDGET 2 /* disk faults in one run; restarts are unlimited */
#endif
#define WRITES 2
#define CLONE 3
#define GROWING 255 /* the ID of a cluster that began with one member */

typedef Disk {
  byte id;       /* unique among the IDs of one machine's name */
  byte cluster;  /* 0 while the member is empty */
  byte voter[3]; /* the ID for each name, or 0 */
  short log      /* a set: the nth entry of a run is bit n, so a more recent log is a larger number */
};
typedef Memory {
  byte responses, seen[3]; /* bootstrap: the number of responses, and the IDs in them */
  short acked[3];          /* rule 8: how much each member has acknowledged */
  bit vacant;              /* rule 7: the first process that sends a request gets the cloned ID */
  bit duplicate;           /* rule 7: both processes were heard at once */
  bit informed;            /* ghost: took part in the latest commit, or has had a heartbeat that followed it */
  bit acted                /* ghost: took part in a commit while another process had its ID */
};
#define SNAPSHOT 1
#define UNMOUNTED 2
#define MOUNTED_OVER 3
Disk disk[4], spare[3]; /* the files that a process has open, and a snapshot or late volume */
byte spare_is[3];
Memory mem[4];
byte name_of[4] = {0, 1, 2, 0};
#define original name_of[CLONE]
byte last_id[3], faults, writes;
bit foreign; /* the clone has another token or list */
short committed, promised[18]; /* ghosts: all entries, and those that each ID has acknowledged */
byte writable;                 /* ghost: the cluster that has committed them */
byte i;

#define NAME(p) name_of[p]
#define EMPTY(p) (disk[p].cluster == 0)
#define PEERS(p, q) (!EMPTY(p) && disk[p].cluster == disk[q].cluster)
#define LISTS(p, q) (disk[p].voter[NAME(q)] == disk[q].id)
#define VOTERS(p) ((disk[p].voter[0] > 0) + (disk[p].voter[1] > 0) + (disk[p].voter[2] > 0))
#define HAS_ALL(p, entries) ((entries & ~disk[p].log) == 0)
#define NEXT(p, n) ((NAME(p) + n) % 3)
#define EITHER(test, p) (test(p, NEXT(p, 1)) || test(p, NEXT(p, 2)))
#define BOTH(test, p) (test(p, NEXT(p, 1)) && test(p, NEXT(p, 2)))
#define PROMISED(p) promised[3 * disk[p].id + NAME(p)]
#define STALE(p) (!HAS_ALL(p, PROMISED(p)))
#define TWINS (disk[CLONE].id == disk[original].id)

/* Rule 2: a listed member has a later entry than the sole voter p. */
#define CONTRADICTED(p, q) (RULE(history_check) && PEERS(p, q) && disk[q].log > disk[p].log)
/* Rule 3: reason_to_stay() has no objection. The query and the restart are one step, so no tie-break by ID is needed. */
#define DETACHED(p) (spare_is[p] == MOUNTED_OVER)
#define RUNS(p, q) (PEERS(p, q) && LISTS(p, q))
#define INTACT(p, q) (RUNS(p, q) && !DETACHED(q))
#define MAY_REOPEN(p) (spare[p].cluster == disk[p].cluster && EITHER(INTACT, p) && (BOTH(RUNS, p) || !RULE(stay_for_quorum)))
/* Rule 7: a process that isn't at the stored URL gets the ID only after a failed dial. */
#define ADMITS(p, q) (q != CLONE || !RULE(incarnations) || mem[p].vacant)
/* Rule 8: p remembers that q has acknowledged more than q has. */
#define ACCUSES(p, q) (RULE(remember_acks) && mem[p].acked[NAME(q)] > disk[q].log)
#define FENCED(p, q) (ACCUSES(p, p) || ACCUSES(q, p))
/* q accepts p as its leader. A sole voter accepts nobody (rule 2), and nobody gives up committed entries (rule 9). */
#define FOLLOWS(q, p) (NAME(p) != NAME(q) && RUNS(p, q) && disk[p].log >= disk[q].log && VOTERS(q) > 1 && \
                       ADMITS(p, q) && ADMITS(q, p) && (HAS_ALL(p, disk[q].log) || !RULE(keep_committed)))
/* q votes for p. A candidate that is one of two voters gets the vote of a fenced member too (rule 8). */
#define ELECTS(q, p) (p == q -> VOTERS(p) == 1 && !EITHER(CONTRADICTED, p) \
                              : FOLLOWS(q, p) && !FENCED(p, q) && (!FENCED(q, p) || VOTERS(p) == 2))

/* A member that has lost entries forms a quorum only with a witness: a peer that has all entries, or is informed.
 * This excludes a majority that is rolled back unnoticed, and a lagging peer that has restarted or was partitioned. */
#define WITNESSED(p, q) ASSUME(witness, !STALE(p) || mem[q].informed || HAS_ALL(q, committed))
/* Two members aren't both rolled back to a time when they were the only voters. The candidate would claim to be part of
 * every quorum, and get the vote even of a member that knows that it has lost entries. (The server is stricter.) */
#define ONE_INTACT(p, q) ASSUME(one_of_two, VOTERS(p) != 2 || !STALE(p) || !STALE(q))
/* When a sole voter has lost entries, a listed member has data, and responds within ten election timeouts. */
#define SOLE_WITNESSED(p) ASSUME(sole_witness, p == CLONE || !STALE(p) || EITHER(PEERS, p))
/* A clone that is the sole voter needs no peer, so nobody can refuse it. */
#define MAY_COPY(p) ASSUME(no_sole_clone, VOTERS(p) > 1)
/* A peer hears the clone together with the original before it loses the original, unless the original never returns.
 * This must hold again after each restart of the peer. A clone with foreign settings needs no such luck. */
#define MAY_FAIL_DIAL(p) ASSUME(original_first, mem[p].duplicate || foreign || !TWINS && spare[original].id != disk[CLONE].id)
/* One listed machine keeps its data visible. Three empty machines look like a first start. */
#define MAY_LOSE(p) ASSUME(data_remains, EITHER(PEERS, p))
/* Only for quorum_survives: nothing else restarts a member whose directory is mounted over before rule 3 does. */
#define MAY_RESTART(p) ASSUME(time_to_repair, FAULTS != LATE || !DETACHED(p))

#define QUORUM(p, q) (ELECTS(q, p) && (p == q -> SOLE_WITNESSED(p) : WITNESSED(p, q) && WITNESSED(q, p) && ONE_INTACT(p, q)))

#define copy_data(to, from) to.cluster = from.cluster; to.log = from.log; \
                            to.voter[0] = from.voter[0]; to.voter[1] = from.voter[1]; to.voter[2] = from.voter[2]
#define copy_disk(to, from) to.id = from.id; copy_data(to, from)
#define erase(d) d.id = 0; d.cluster = 0; d.log = 0; d.voter[0] = 0; d.voter[1] = 0; d.voter[2] = 0
inline restart(m) {
  for (i : 0 .. 2) { mem[m].seen[i] = 0; mem[m].acked[i] = 0 }
  mem[m].responses = 0; mem[m].vacant = 0; mem[m].duplicate = 0; mem[m].informed = 0; mem[m].acted = 0
}
inline start_empty(m) {
  WHEN(RULE(random_ids) || last_id[m] == 0, last_id[m]++);
  erase(disk[m]); disk[m].id = last_id[m]; PROMISED(m) = 0; restart(m)
}
inline start_from_spare(m) { copy_disk(disk[m], spare[m]); erase(spare[m]); spare_is[m] = 0; restart(m) }

/* The memory of rule 8 matters only if an older copy exists. Leaving it out otherwise saves states. */
#define OLDER_COPY(m) (spare_is[NAME(m)] == SNAPSHOT || !EMPTY(CLONE) && NAME(m) == original)
#define raise(known, value) known = (value > known -> value : known)
inline acknowledge(m, leader) {
  WHEN(OLDER_COPY(m), PROMISED(m) = PROMISED(m) | disk[m].log; raise(mem[leader].acked[NAME(m)], disk[m].log))
}
inline heartbeat(from, to) {
  for (i : 0 .. 2) { raise(mem[to].acked[i], mem[from].acked[i]) }
  mem[to].informed = mem[to].informed | mem[from].informed
}
inline replicate(leader, m) {
  CHECK(copy_kept, HAS_ALL(leader, disk[m].log));
  copy_data(disk[m], disk[leader]); acknowledge(m, leader)
}
inline commit(leader, m) {
  WHEN(TWINS && NAME(leader) == original, mem[leader].acted = 1);
  WHEN(TWINS && NAME(m) == original, mem[m].acted = 1);
  CHECK(one_process, !(mem[original].acted && mem[CLONE].acted));
  CHECK(one_cluster, writable == 0 || writable == disk[leader].cluster);
  CHECK(no_lost_write, HAS_ALL(leader, committed));
  assert(committed < 16383); /* the next entry fits */
  writable = disk[leader].cluster;
  disk[leader].log = disk[leader].log | (committed + 1); committed = 2 * committed + 1;
  acknowledge(leader, leader); replicate(leader, m);
  for (i : 0 .. 3) { mem[i].informed = (i == leader && (OLDER_COPY(leader) || OLDER_COPY(m))) }
  heartbeat(leader, m)
}

/* What p does as the leader with the vote of q, which is p itself for a sole voter. Machine r is the one to repair. */
proctype pair(byte p, q) {
#define r ((6 - NAME(p) - NAME(q) + (p == q)) % 3) /* the third machine, or the one after a sole voter */
  do
  :: d_step { writes < WRITES && QUORUM(p, q) ->
       printf("%d and %d commit a write\n", p, q); writes++; commit(p, q);
       REACH(written, true); REACH(moved, p == CLONE) }
  :: d_step { QUORUM(p, q) && EMPTY(r) && !LISTS(p, r) ->
       if
       :: disk[p].voter[r] -> printf("%d and %d remove %d\n", p, q, r); disk[p].voter[r] = 0
       :: else -> printf("%d and %d add %d\n", p, q, r); disk[p].voter[r] = disk[r].id
       fi;
       commit(p, q);
       WHEN(LISTS(p, r), restart(r); copy_data(disk[r], disk[p])); /* it joins, catches up and is promoted */
       REACH(replaced, LISTS(p, r) && writable != GROWING); REACH(grown, faults == 0 && VOTERS(p) == 3) }
  :: d_step { disk[p].log > disk[q].log && FOLLOWS(q, p) ->
       printf("%d catches up with %d\n", q, p); REACH(caught_up, ACCUSES(p, q)); replicate(p, q) }
  :: d_step { FAULTS != LATE && FOLLOWS(q, p) -> printf("%d sends a heartbeat to %d\n", p, q); heartbeat(p, q) }
  :: d_step { p != CLONE && q != CLONE && EMPTY(q) && LISTS(p, q) ->
       printf("%d finds its ID at %d\n", q, p); restart(q); copy_data(disk[q], disk[p]); disk[q].log = 0;
       REACH(formed, BOTH(PEERS, q)) }
  /* r was removed, or the leader contradicts it (rules 2 and 8). */
  :: d_step { QUORUM(p, q) && PEERS(p, r) && !DETACHED(r) && disk[p].log > disk[r].log && HAS_ALL(p, disk[r].log) &&
              (!LISTS(p, r) || VOTERS(r) == 1 && CONTRADICTED(r, p) || ACCUSES(p, r)) ->
       printf("%d gives up its ID\n", r); REACH(gave_up, VOTERS(r) == 1); start_empty(r) }
  od
}

proctype machine(byte p) {
#define asked NEXT(p, 1 + mem[p].responses % 2)
#define NEEDED (RULE(two_rounds) -> 4 : 2)
  do
  /* Bootstrap. The responses arrive one at a time. After an objection, restart() begins a new attempt. */
  :: d_step { EMPTY(p) && mem[p].responses < NEEDED && EMPTY(asked) && (mem[p].responses < 2 || mem[p].seen[asked] == disk[asked].id) ->
       printf("%d sees that %d is empty\n", p, asked); mem[p].seen[asked] = disk[asked].id; mem[p].responses++ }
  :: d_step { EMPTY(p) && (mem[p].responses == NEEDED || !RULE(all_respond)) ->
       printf("%d bootstraps\n", p); mem[p].seen[p] = disk[p].id;
       for (i : 0 .. 2) { disk[p].voter[i] = mem[p].seen[i]; disk[p].cluster = 6 * disk[p].cluster + mem[p].seen[i] }
       restart(p) }
  :: d_step { spare_is[p] == UNMOUNTED ->
       printf("the volume of %d is mounted\n", p); spare_is[p] = MOUNTED_OVER; WHEN(EMPTY(p), start_from_spare(p)) }
  :: d_step { RULE(directory_check) && DETACHED(p) && MAY_REOPEN(p) -> printf("%d reopens its directory\n", p); start_from_spare(p) }
  :: d_step { PEERS(p, CLONE) && p != original && TWINS && !mem[p].vacant ->
       printf("%d hears both the original and the clone\n", p); mem[p].duplicate = 1 }
  :: d_step { PEERS(p, CLONE) && p != original && MAY_FAIL_DIAL(p) ->
       printf("%d fails to dial the original\n", p); mem[p].vacant = !(RULE(remember_duplicate) && mem[p].duplicate) }
  :: d_step { mem[p].vacant && TWINS -> printf("%d dials the original\n", p); mem[p].vacant = 0 }
  od
}

bit calm;      /* the faults have ended */
bit symmetric; /* the machines are interchangeable, so it is enough that the first fault hits machine 0 */
#define MAY(fault) (!calm && (FAULTS & fault) && faults < BUDGET && (p == 0 || !symmetric))
#define count_fault() faults++; symmetric = 0
proctype environment(byte p) {
  do
  :: d_step { !calm && MAY_RESTART(p) -> printf("%d restarts\n", p); restart(p); WHEN(DETACHED(p), start_from_spare(p)) }
  :: d_step { !EMPTY(CLONE) && p == original -> printf("the clone restarts\n"); restart(CLONE) }
  :: d_step { MAY(WIPE) && !DETACHED(p) && (committed == 0 && !spare_is[0] && !spare_is[1] && !spare_is[2] && EMPTY(CLONE) || MAY_LOSE(p)) ->
       printf("%d is wiped\n", p); count_fault(); start_empty(p) }
  :: d_step { MAY(LATE) && !EMPTY(p) && !spare_is[p] && MAY_LOSE(p) ->
       printf("%d starts without its volume\n", p); count_fault(); copy_disk(spare[p], disk[p]); spare_is[p] = UNMOUNTED; start_empty(p) }
  :: d_step { MAY(ROLLBACK) && !EMPTY(p) && !spare_is[p] ->
       printf("%d gets a snapshot\n", p); count_fault(); copy_disk(spare[p], disk[p]); spare_is[p] = SNAPSHOT }
  :: d_step { spare_is[p] == SNAPSHOT -> printf("%d is rolled back\n", p); start_from_spare(p) }
  :: d_step { MAY(COPY) && !EMPTY(p) && EMPTY(CLONE) && MAY_COPY(p) ->
       printf("%d is cloned as 3\n", p); count_fault(); original = p; copy_disk(disk[CLONE], disk[p]) }
  /* Rule 1: with these settings, the clone would exit before any request. */
  :: d_step { !RULE(foreign_settings) && !EMPTY(CLONE) -> printf("the clone gets foreign settings\n"); foreign = 1 }
  od
}

init {
  byte p, q;
  atomic {
    for (p : 0 .. 3) {
      WHEN(p != CLONE, d_step { start_empty(p) }; run machine(p); run environment(p));
      for (q : 0 .. 3) { run pair(p, q) }
    }
    if
    :: printf("all machines are empty\n"); symmetric = 1
    :: printf("0 is a single member, and its list has grown\n"); disk[0].cluster = GROWING; disk[0].voter[0] = 1
    fi
  }
  /* If the only faults are late mounts: wait until the members have nothing left to do, and restart them all. */
  atomic { FAULTS == LATE && writes == WRITES -> calm = 1 }
  atomic { timeout ->
    for (p : 0 .. 2) { restart(p); WHEN(DETACHED(p), start_from_spare(p)) }
    q = 0;
    for (p : 0 .. 2) { q = q || ELECTS(NEXT(p, 1), p) || ELECTS(NEXT(p, 2), p) || ELECTS(p, p) }
    CHECK(quorum_survives, q); REACH(repaired, disk[0].id == 3 && disk[1].id == 3)
  }
}
