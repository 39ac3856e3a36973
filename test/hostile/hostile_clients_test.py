"""Each hostile client reaches its defence, and honest clients see no error meanwhile. The member's memory stays below
the attack's bound, and returns to within 20 % of its start. `-k NAME` runs one attack."""
import contextlib
import itertools
import sys
import unittest

import frame
from clients import HOSTILE
from clients_http1 import HEADERS, POST
from defences import counts

SECONDS = 0.5  # for each hostile client, at least


class Attacked(unittest.TestCase):
    """A member with honest clients."""

    @classmethod
    def setUpClass(cls):
        cls.server = cls.enterClassContext(contextlib.closing(frame.start(frame.harness.HOLDFAST)))
        cls.running = cls.enterClassContext(contextlib.ExitStack())
        cls.honest = cls.running.enter_context(frame.Honest(cls.server))
        cls.before = frame.steady(cls.server)

    # Not a class cleanup, because pytest 7 ignores their errors.
    @classmethod
    def tearDownClass(cls):
        cls.running.close()
        assert cls.honest.report["errors"] == []

    def check(self, client, timeout=frame.TIMEOUT):
        seen, missing, peak = frame.attack(self.server, client, SECONDS, timeout)
        report = f"{client.__name__} added {(peak - self.before) >> 20} MB and saw {seen}"
        print(report)
        self.assertIsNone(self.server.process.poll(), self.server.log()[-3000:])
        after = frame.settled(self.server, self.before)  # even after a failure, for the next attack
        self.assertFalse(missing, f"the defence was not reached: {report}")
        self.assertLess(peak - self.before, client.peak_bytes, f"too much memory: {report}")
        self.assertLess(after, frame.allowed(self.before))


def case_of(client):
    return lambda self: self.check(client)


# Each protocol gets a new member, because stored keys and the caches of threads add up over all attacks.
for module, clients in itertools.groupby(HOSTILE, lambda client: client.__module__):
    globals()[module] = type(module, (Attacked,), {f"test_{client.__name__}": case_of(client) for client in clients})


class Controls(Attacked):
    """The checks fail if the attack does."""

    def attacker(self, function, defence=(), peak_bytes=1 << 40):
        function.defence, function.peak_bytes = defence, peak_bytes
        return function

    def test_an_attacker_that_crashes(self):
        def refused(_):
            raise ConnectionRefusedError

        with self.assertRaises(ConnectionRefusedError):
            self.check(self.attacker(refused))
        with self.assertRaises(SystemExit):
            self.check(self.attacker(lambda target: sys.exit(0)))

    def test_an_attacker_that_does_nothing(self):
        conditions = [condition for client in HOSTILE for condition in client.defence]
        self.assertTrue(all(client.defence for client in HOSTILE))
        idle = self.attacker(lambda target: None, conditions)
        # The honest clients fulfil none of the conditions.
        self.assertEqual(len(frame.attack(self.server, idle, 2, timeout=0).missing), len(conditions))
        with self.assertRaisesRegex(AssertionError, "the defence was not reached"):
            self.check(idle, timeout=0)

    def test_an_attacker_that_takes_too_much_memory(self):
        def large_headers(target):
            for _ in range(20):
                target.connect(POST, HEADERS * 9)

        with self.assertRaisesRegex(AssertionError, "too much memory"):
            self.check(self.attacker(large_headers, [counts("holdfast_connections_memory_bytes", 60 << 20)], 20 << 20))
