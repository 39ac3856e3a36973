"""Decodes what an HTTP/2 server sends, for tests that write their own frames. Needs hpack."""
import collections
import struct

import hpack

HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 1, 3, 4, 6, 7, 8
INITIAL_WINDOW_SIZE = 4
ERRORS = ("NO_ERROR PROTOCOL_ERROR INTERNAL_ERROR FLOW_CONTROL_ERROR SETTINGS_TIMEOUT STREAM_CLOSED FRAME_SIZE_ERROR "
          "REFUSED_STREAM CANCEL COMPRESSION_ERROR CONNECT_ERROR ENHANCE_YOUR_CALM").split()


class Http2Events:
    """Turns the input of one connection into texts such as these:

    "HTTP 200"                    a response begins
    "gRPC OK", "gRPC <message>"   a call ends
    "overtaken"                   a call ends after one that began later
    "RST_STREAM REFUSED_STREAM"
    "GOAWAY ENHANCE_YOUR_CALM"
    "PING"
    """

    def __init__(self):
        self.rest, self.decoder, self.last_ended = bytearray(), hpack.Decoder(), 0
        self.initial_window, self.updates = 65535, collections.Counter()

    def window(self, stream):
        """Returns how many bytes the client may have sent on the stream in all."""
        return self.initial_window + self.updates[stream]

    def feed(self, data):
        """Returns the events that these bytes complete."""
        self.rest += data
        events = []
        while len(self.rest) >= (end := 9 + int.from_bytes(self.rest[:3], "big")):
            events += self.of_frame(*struct.unpack(">BxI", self.rest[3:9]), bytes(self.rest[9:end]))
            del self.rest[:end]
        return events

    def of_frame(self, kind, stream, payload):
        if kind == RST_STREAM:
            yield "RST_STREAM " + ERRORS[payload[3]]
        elif kind == GOAWAY:
            yield "GOAWAY " + ERRORS[payload[7]]
        elif kind == PING:
            yield "PING"
        elif kind == SETTINGS:
            self.initial_window = dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW_SIZE, self.initial_window)
        elif kind == WINDOW_UPDATE:
            self.updates[stream] += int.from_bytes(payload, "big")
        elif kind == HEADERS:
            fields = dict(self.decoder.decode(payload))
            if ":status" in fields:
                yield "HTTP " + fields[":status"]
            if "grpc-status" in fields:
                yield "gRPC " + ("OK" if fields["grpc-status"] == "0" else fields["grpc-message"])
                if stream < self.last_ended:
                    yield "overtaken"
                self.last_ended = stream
