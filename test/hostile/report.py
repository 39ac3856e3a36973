"""`make hostile`: runs each hostile client for some seconds concurrently with honest ones, and prints the honest
clients' latencies, the member's memory and how much the hostile client sent; for Holdfast, and for etcd 3.7 if built.

    report.py [--seconds N] [NAME...]"""
import argparse

import frame
from clients import HOSTILE


def milliseconds(latencies, share):
    latencies = sorted(latencies)
    return 1000 * latencies[min(len(latencies) - 1, int(share * len(latencies)))] if latencies else 0


def run(binary, client, seconds):
    """Returns a line of the report."""
    server = frame.start(binary)
    try:
        with frame.Honest(server) as honest:
            before = frame.steady(server)
            try:
                seen, missing, most = frame.attack(server, client, seconds, timeout=0)
            except OSError as error:
                return f"the attacker failed: {error!r}; the member's exit status: {server.process.poll()}"
            if server.process.poll() is not None:
                return f"ended with status {server.process.returncode}"
            after = frame.settled(server, before, timeout=5)
        small = [s for name, all_of_it in honest.report["latencies"].items() if "large" not in name
                 for s in all_of_it]
        return (f"{milliseconds(small, 0.5):7.1f} {milliseconds(small, 0.99):7.1f} {milliseconds(small, 1):7.0f} ms"
                f"{before >> 20:6} {most >> 20:6} {after >> 20:6} MB{len(honest.report['errors']):5}"
                f"{seen.get('bytes sent', 0) / 2**20:8.1f} MB"
                f"{'  defence not reached yet' if missing and binary == frame.harness.HOLDFAST else ''}")
    finally:
        server.close()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("names", nargs="*", metavar="NAME")
    options = parser.parse_args()
    programs = {"holdfast": frame.harness.HOLDFAST, "etcd": frame.harness.ETCD_37}
    print(f"{'':26}{'':9} {'median':>7} {'99 %':>7} {'longest':>10}{'before':>6} {'during':>6} {'after':>9}{'errors':>7}"
          f"{'sent':>8}")
    for client in HOSTILE:
        if options.names and client.__name__ not in options.names:
            continue
        for name, binary in programs.items():
            if binary:
                print(f"{client.__name__:26}{name:9} {run(binary, client, options.seconds)}", flush=True)


if __name__ == "__main__":
    main()
