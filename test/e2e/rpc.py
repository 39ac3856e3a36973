"""gRPC client for requests that etcdctl can't send. It generates the messages from proto/ at run time. Needs protoc
and grpcio; `available` tells whether they are installed."""
import atexit
import os
import shutil
import subprocess
import sys
import tempfile

PROTO = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "proto")

try:
    import grpc
    available = shutil.which("protoc") is not None
except ImportError:
    grpc, available = None, False


def load_messages():
    """Returns the modules rpc_pb2, kv_pb2, ..."""
    directory = tempfile.mkdtemp(prefix="holdfast-proto-")
    atexit.register(shutil.rmtree, directory, True)
    names = [n for n in sorted(os.listdir(PROTO)) if n.endswith(".proto")]
    subprocess.run(["protoc", "-I", PROTO, f"--python_out={directory}", *names], check=True, cwd=PROTO)
    sys.path.insert(0, directory)
    import rpc_pb2
    return rpc_pb2


if available:
    pb = load_messages()

REQUESTS = {"Range": "RangeRequest", "Put": "PutRequest", "DeleteRange": "DeleteRangeRequest", "Txn": "TxnRequest",
            "Compact": "CompactionRequest", "LeaseGrant": "LeaseGrantRequest", "LeaseRevoke": "LeaseRevokeRequest",
            "HashKV": "HashKVRequest", "Status": "StatusRequest", "Alarm": "AlarmRequest", "Hash": "HashRequest",
            "Defragment": "DefragmentRequest", "MemberList": "MemberListRequest",
            "LeaseTimeToLive": "LeaseTimeToLiveRequest", "LeaseLeases": "LeaseLeasesRequest",
            "Authenticate": "AuthenticateRequest"}
SERVICES = {"LeaseGrant": "Lease", "LeaseRevoke": "Lease", "HashKV": "Maintenance", "Status": "Maintenance",
            "Alarm": "Maintenance", "Hash": "Maintenance", "Defragment": "Maintenance", "MemberList": "Cluster",
            "LeaseTimeToLive": "Lease", "LeaseLeases": "Lease", "Authenticate": "Auth"}
for name in ("MemberAdd", "MemberUpdate", "MemberRemove"):
    REQUESTS[name], SERVICES[name] = name + "Request", "Cluster"
for name in ("AuthEnable", "AuthDisable", "AuthStatus"):
    REQUESTS[name], SERVICES[name] = name + "Request", "Auth"
for name in ("UserAdd", "UserGet", "UserList", "UserDelete", "UserChangePassword", "UserGrantRole", "UserRevokeRole",
             "RoleAdd", "RoleGet", "RoleList", "RoleDelete", "RoleGrantPermission", "RoleRevokePermission"):
    REQUESTS[name], SERVICES[name] = f"Auth{name}Request", "Auth"


class Client:
    """client.Put(key=b"k", value=b"v") and client.call("Put", message) return the response or raise grpc.RpcError."""

    def __init__(self, address, credentials=None, **options):
        options = [("grpc.max_send_message_length", -1), ("grpc.max_receive_message_length", -1), *options.items()]
        self.channel = grpc.secure_channel(address, credentials, options) if credentials else grpc.insecure_channel(address, options)

    def call(self, method, request, timeout=10, metadata=None):
        response = getattr(pb, REQUESTS[method].replace("Request", "Response"))
        return self.channel.unary_unary(f"/etcdserverpb.{SERVICES.get(method, 'KV')}/{method}",
                                        request_serializer=lambda m: m.SerializeToString(),
                                        response_deserializer=response.FromString)(request, timeout=timeout,
                                                                                   metadata=metadata)

    def __getattr__(self, method):
        if method not in REQUESTS:
            raise AttributeError(method)
        return lambda **fields: self.call(method, getattr(pb, REQUESTS[method])(**fields))

    def answer(self, method, request, metadata=None):
        """Returns the response or the error as text. Of the header, only the revision is included."""
        try:
            response = self.call(method, request, metadata=metadata)
        except grpc.RpcError as error:
            return f"{error.code()} {error.details()}"
        strip_headers(response)
        return str(response)

    def first(self, path, request, response, metadata=None):
        """Sends one request on a stream and returns the first response."""
        call = self.channel.stream_stream(path, request_serializer=lambda m: m.SerializeToString(),
                                          response_deserializer=response.FromString)
        responses = call(iter([request]), timeout=10, metadata=metadata)
        try:
            return next(responses)
        finally:
            responses.cancel()

    def close(self):
        self.channel.close()


def strip_headers(message):
    if message.DESCRIPTOR.name == "ResponseHeader":
        for field in ("cluster_id", "member_id", "raft_term"):
            message.ClearField(field)
        return
    for field, value in message.ListFields():
        if field.message_type is None:
            continue
        for part in [value] if hasattr(value, "ListFields") else value:
            strip_headers(part)
