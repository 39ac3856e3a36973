"""Conditions that show that an attack has reached a member's defence. They are the arguments of @hostile."""
import collections

# `holds` takes the frame's Target.
Condition = collections.namedtuple("Condition", "text holds")


def sees(event, times=1):
    """The attacker has seen this event of frame.Connection."""
    return Condition(f"{times} times {event!r}", lambda target: target.seen[event] >= times)


def counts(series, amount=1):
    """The metric's series that begin with this text have together grown by this amount."""
    return Condition(f"{series} grows by {amount}", lambda target: target.growth(series) >= amount)


def logs(text):
    """The member has logged this text during the attack."""
    return Condition(f"{text!r} in the log", lambda target: text in target.server.log()[target.log_start:])


def acts(flag):
    """The limit that this flag sets has acted."""
    return counts(f'holdfast_limit_actions_total{{flag="{flag}"}}')


def closes_for_memory(port):
    return counts(f'holdfast_connections_closed_for_memory_total{{port="{port}"}}')
