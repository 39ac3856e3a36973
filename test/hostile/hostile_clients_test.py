"""Honest clients see no error beside any hostile client, and memory returns to within 20 % of its start."""
import contextlib
import itertools
import unittest

import frame
from clients import HOSTILE

SECONDS = 0.5  # for each hostile client


class HostileClients(unittest.TestCase):
    def test_honest_clients_are_served(self):
        # Each protocol gets a new member, because stored keys and the caches of threads add up over all attacks.
        for _, clients in itertools.groupby(HOSTILE, lambda client: client.__module__):
            with contextlib.closing(frame.start(frame.harness.HOLDFAST)) as server:
                self.attack(server, clients)

    def attack(self, server, clients):
        with frame.Honest(server) as honest:
            before = frame.steady(server)
            for client in clients:
                with self.subTest(client.__name__):
                    frame.attack(server, client, SECONDS)
                    self.assertIsNone(server.process.poll(), server.log()[-3000:])
                    self.assertLess(frame.settled(server, before), frame.allowed(before))
        self.assertEqual(honest.report["errors"], [])
        for name, latencies in honest.report["latencies"].items():
            self.assertGreater(len(latencies), 0, name)
