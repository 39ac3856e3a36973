"""Honest clients of the member on a port of 127.0.0.1, until stdin is closed: small and large requests over gRPC and over
the JSON gateway. Prints "ready" when each has made a call, and at the end
{"errors": [...], "latencies": {name: [seconds]}}."""
import base64
import http.client
import json
import os
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e"))
import rpc  # noqa: E402

PORT = int(sys.argv[1])
TIMEOUT = 60  # seconds for a request: the machine may be busy
LARGE = b"v" * 1_400_000  # --max-request-bytes is 1.5 MiB
LARGE_PAUSE = 1  # seconds

report = {"errors": [], "latencies": {}}
over = threading.Event()


def client(function):
    """Calls function() again and again in a thread of its own, and measures it."""
    latencies = report["latencies"][function.__name__] = []

    def run():
        while not over.is_set():
            begin = time.monotonic()
            try:
                function()
            except Exception as error:  # every error of an honest client is a finding
                report["errors"].append(f"{function.__name__}: {error!r}"[:500])
                over.wait(0.2)
            latencies.append(time.monotonic() - begin)
            over.wait(LARGE_PAUSE if "large" in function.__name__ else 0.01)

    thread = threading.Thread(target=run)
    thread.start()
    return thread


def json_call(path, **fields):
    connection = http.client.HTTPConnection("127.0.0.1", PORT, timeout=TIMEOUT)
    try:
        body = {name: base64.b64encode(value).decode() for name, value in fields.items()}
        connection.request("POST", path, json.dumps(body))
        response = connection.getresponse()
        text = response.read()
        if response.status != 200:
            raise RuntimeError(f"{response.status} {text[:200]}")
        return json.loads(text)
    finally:
        connection.close()


def json_put_and_range():
    json_call("/v3/kv/put", key=b"json", value=b"v")
    if len(json_call("/v3/kv/range", key=b"json")["kvs"]) != 1:
        raise RuntimeError("the key is missing")


def json_large_put():
    json_call("/v3/kv/put", key=b"json-large", value=LARGE)


clients = [json_put_and_range, json_large_put]
if rpc.available:
    grpc = rpc.Client(f"127.0.0.1:{PORT}")

    def grpc_put():
        grpc.call("Put", rpc.pb.PutRequest(key=b"grpc", value=b"v"), timeout=TIMEOUT)

    def grpc_range():
        grpc.call("Range", rpc.pb.RangeRequest(key=b"grpc"), timeout=TIMEOUT)

    def grpc_large_put_and_range():
        grpc.call("Put", rpc.pb.PutRequest(key=b"grpc-large", value=LARGE), timeout=TIMEOUT)
        if grpc.call("Range", rpc.pb.RangeRequest(key=b"grpc-large"), timeout=TIMEOUT).kvs[0].value != LARGE:
            raise RuntimeError("the value has changed")

    clients += [grpc_put, grpc_range, grpc_large_put_and_range]

threads = [client(function) for function in clients]
while not all(report["latencies"].values()):
    time.sleep(0.05)
print("ready", flush=True)
sys.stdin.read()
over.set()
for thread in threads:
    thread.join()
json.dump(report, sys.stdout)
