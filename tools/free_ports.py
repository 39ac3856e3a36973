"""Reserves free ports of 127.0.0.1 for servers that stop and restart."""
import random
import socket

RESERVED = []  # the sockets that hold the ports


def free_ports(count):
    """Returns ports that stay reserved for this process's servers until the process exits, whether the servers run or
    not. Each port has a socket that is bound but doesn't listen, which keeps other tests away. SO_REUSEADDR is set
    after binding. A server that sets it too, as holdfast and all Go servers do, can still bind the port. The ports
    are below the range for outgoing connections, because nothing is reserved inside another network namespace."""
    ports = []
    while len(ports) < count:
        port = random.randrange(12000, 32000)
        s = socket.socket()
        try:
            s.bind(("127.0.0.1", port))
        except OSError:
            s.close()
            continue
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        RESERVED.append(s)
        ports.append(port)
    return ports
