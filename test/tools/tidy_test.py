"""tools/tidy finds what it should, and nothing else."""
import pathlib
import tempfile
import unittest

import script

ROOT = script.TOOLS.parent
tidy = script.load("tidy")
HEADER = "// What it promises.\n#pragma once\n"


class Tidy(unittest.TestCase):
    def rules(self, path, text):
        return sorted({rule for _, rule, _ in tidy.breaches(ROOT, path, text)})

    def test_ban_list(self):
        cases = {
            "clock": "auto t = std::chrono::steady_clock::now();",
            "thread": "std::thread worker_;",
            "sleep": "std::this_thread::sleep_for(1s);",
            "random": "std::mt19937 generator;",
            "file": "std::ofstream out(path);",
            "socket": "int fd = ::socket(AF_INET, 0, 0);",
            "protobuf": '#include "rpc.pb.h"',
            "name": "class RaftManager {",
            "macro": "#define FOO(x) x",
            "serialize": "std::string bytes = message.SerializeAsString();",
            "friend test": "friend class RaftTest;",
            "test branch": "void clear_for_testing();",
            "global": "int g_count = 0;",
            "url": 'auto at = url.find("://");',
            "lookup": "bool is_there = files.exists(path).value_or(false);",
            "parts": "Job job(Job::Parts{clock, log});",
            "side effect": "if (stopped() || std::exchange(busy_, true)) return;",
            "unfinished": "// TODO: later",
            "commented code": "// count_ = 0;",
        }
        for rule, line in cases.items():
            self.assertEqual(self.rules("src/raft/x.cc", line), [rule], line)

    def test_banned_constructs_in_allowed_places(self):
        for path, line in (
                ("src/transport/os/x.cc", "auto t = std::chrono::steady_clock::now();"),
                ("src/transport/os/x.cc", "std::thread worker_;"),
                ("src/transport/net/x.cc", "std::thread worker_;"),
                ("src/transport/net/x.cc", "int fd = ::socket(AF_INET, 0, 0);"),
                ("src/transport/os/x.cc", "::fsync(fd);"),
                ("apps/holdfast-bench/main.cc", "auto t = std::chrono::steady_clock::now();"),
                ("src/interfaces/rpc/x.cc", '#include "rpc.pb.h"'),
                ("src/raft/x.cc", "friend class Raft;"),
                ("src/raft/x.cc", "clock_.now();  // not std::chrono::steady_clock::now"),
                ("src/raft/x.cc", 'log_.info("std::thread");'),
                ("src/raft/x.cc", "std::this_thread::get_id();"),
                ("src/raft/x.cc", "#define LOCAL(x) x\n#undef LOCAL"),
                ("src/raft/x.cc", "// The log, then the peers; never the other way round;"),
                ("src/raft/x.cc", "struct mallinfo2 heap = mallinfo2();"),
                ("test/raft/x.cc", "std::thread worker;")):
            self.assertEqual(self.rules(path, line), [], line)

    def test_dependency_order(self):
        self.assertEqual(self.rules("src/raft/x.cc", '#include "wal/wal.h"'), ["arrow"])
        self.assertEqual(self.rules("src/storage/wal/x.cc", '#include "raft/raftpb.h"'), [])
        self.assertEqual(self.rules("dev/sim/x.cc", '#include "os/system.h"'), [])
        self.assertEqual(self.rules("src/member/server/x.cc", '#include "os/system.h"'), ["arrow"])
        self.assertEqual(self.rules("src/interfaces/rpc/x.cc", '#include "http/http.h"'), [])
        self.assertEqual(self.rules("src/operations/pki/x.cc", '#include "tls/tls.h"'), [])
        self.assertEqual(self.rules("src/operations/pki/x.cc", '#include "os/system.h"'), ["arrow"])

    def test_directory_layout(self):
        self.assertEqual(self.rules("src/raft/deep/x.cc", ""), ["nesting"])
        self.assertEqual(self.rules("src/storage/backend/lmdb/x.cc", ""), [])
        for path in "src/helper/x.cc", "src/storage/x.cc", "src/state/wal/x.cc":
            self.assertEqual(self.rules(path, ""), ["order"], path)

    def test_headers(self):
        self.assertEqual(self.rules("src/raft/x.h", HEADER), [])
        self.assertEqual(self.rules("src/raft/x.h", "#pragma once\n"), ["contract"])
        self.assertEqual(self.rules("src/raft/x.h", "// Text.\n"), ["guard"])
        self.assertEqual(self.rules("src/raft/x.h", "// log.info(text);\n#pragma once\n"), [])

    def test_sharing_is_explained(self):
        line = "std::shared_ptr<Entries> entries_;\n"
        self.assertEqual(self.rules("src/raft/x.h", HEADER + line), ["shared"])
        self.assertEqual(self.rules("src/raft/x.h", HEADER + "// Shared by the log and the peers.\n" + line), [])

    def test_order_of_unordered_containers(self):
        text = "absl::flat_hash_map<int, int> peers_;\nfor (auto& [id, peer] : peers_) send(peer);\n"
        self.assertEqual(self.rules("src/raft/x.cc", text), ["order"])
        self.assertEqual(self.rules("src/raft/x.cc", text.replace("for", "// A sum: any order.\nfor")), [])
        self.assertEqual(self.rules("src/raft/x.cc", text.replace("absl::flat_hash_map", "std::map")), [])

    def test_length(self):
        self.assertEqual(self.rules("src/raft/x.cc", "\n" * 999), [])
        self.assertEqual(self.rules("src/raft/x.cc", "\n" * 1001), ["length"])

    def test_headers_have_different_names(self):
        with tempfile.TemporaryDirectory() as directory:
            root = pathlib.Path(directory)
            for path in ("src/raft/log.h", "src/foundation/base/log.h", "src/foundation/base/text.h", "test/foundation/base/text.h"):
                (root / path).parent.mkdir(parents=True, exist_ok=True)
                (root / path).write_text(HEADER)
            found = [(path, list(tidy.breaches(root, path, HEADER))) for path in ("src/raft/log.h", "src/foundation/base/text.h")]
            self.assertEqual(found, [("src/raft/log.h", [(1, "header name", "src/foundation/base/log.h has the same name")]),
                                     ("src/foundation/base/text.h", [])])

    def test_classes_have_different_names(self):
        self.assertEqual(self.rules("src/state/lease/example.h", HEADER + "class Backend {\n};\n"), ["class name"])
        self.assertEqual(self.rules("src/state/lease/example.h", HEADER + "class Backend;\n"), [])

    def test_links(self):
        with tempfile.TemporaryDirectory() as directory:
            root = pathlib.Path(directory)
            (root / "docs").mkdir()
            (root / "docs/there.md").write_text("")
            text = "[a](there.md#x) [b](https://example.com) [c](#here)\n```\n[d](gone.md)\n```\n[e](gone.md)\n"
            found = list(tidy.breaches(root, "docs/page.md", text))
            self.assertEqual(found, [(5, "link", "gone.md is not there")])

    def test_cited_rows_exist(self):
        with tempfile.TemporaryDirectory() as directory:
            root = pathlib.Path(directory)
            (root / "docs/behaviour").mkdir(parents=True)
            rows = "".join(f"| KV-0{n} | a |\n" for n in (1, 2, 4, 5))
            (root / "docs/behaviour/kv.md").write_text(rows)
            for line, missing in (
                    ("// KV-01, KV-04; KV-01..05, KV-02..KV-04, KV-01 to KV-05", []),
                    ("// SHA-256, CVE-2018-5702, UTF-16", []),
                    ("// KV-03", ["KV-03"]),
                    ("// VK-01", ["VK-01"]),
                    ("// KV-01..06", ["KV-06"]),
                    ("// KV-03..KV-05", ["KV-03"]),
                    ("// KV-01 to KV-07, KV-08", ["KV-07", "KV-08"])):
                found = [message.split()[-1] for _, _, message in tidy.breaches(root, "src/raft/x.cc", line)]
                self.assertEqual(found, missing, line)
            self.assertEqual(set(tidy.cited_rows("KV-01..04", tidy.behaviour_rows(root))), {"KV-01", "KV-02", "KV-04"})
            again = list(tidy.breaches(root, "docs/behaviour/kv.md", rows + "| KV-02 | b |\n"))
            self.assertEqual(again, [(5, "citation", "row KV-02 exists twice")])

    def test_built_flags_are_read(self):
        with tempfile.TemporaryDirectory() as directory:
            root = pathlib.Path(directory)
            (root / "src/operations/config").mkdir(parents=True)
            (root / "src/operations/config/config.h").write_text("bool locks, quiet; int old;\n")
            (root / "src/operations/config/main.cc").write_text("if (config.quiet) return;\n")
            row = '    {{"{0}", at<&C::{0}>, "false", "", {1}, member, "", "Help."}},\n'
            table = row.format("quiet", "built") + row.format("locks", "built") + row.format("old", "no_effect")
            found = [(n, message) for n, rule, message in tidy.breaches(root, tidy.FLAG_TABLE, table) if rule == "flag"]
            self.assertEqual(found, [(2, "no code reads the value of --locks")])

    def test_exceptions_are_still_needed(self):
        for path, rule, _ in tidy.EXCEPTIONS:
            found = {r for _, r, _ in tidy.check_cpp(path, (ROOT / path).read_text())}
            self.assertIn(rule, found, path)
