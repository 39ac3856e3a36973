"""Reads the buckets of a bbolt file, independently of the code under test."""
import struct

BRANCH_PAGE = 1


def read_buckets(path):
    """Returns {bucket: {key: value}}."""
    with open(path, "rb") as file:
        data = file.read()
    page_bytes, = struct.unpack_from("<I", data, 24)
    meta = max((0, page_bytes), key=lambda offset: struct.unpack_from("<Q", data, offset + 64))

    def records(page, at):
        flags, count = struct.unpack_from("<HH", page, at + 8)
        for element in range(at + 16, at + 16 + 16 * count, 16):
            if flags & BRANCH_PAGE:
                yield from records(data, struct.unpack_from("<Q", page, element + 8)[0] * page_bytes)
            else:
                _, position, key_bytes, value_bytes = struct.unpack_from("<IIII", page, element)
                key = element + position
                yield page[key:key + key_bytes], page[key + key_bytes:key + key_bytes + value_bytes]

    def bucket(header):
        root, = struct.unpack_from("<Q", header)
        return dict(records(data, root * page_bytes) if root else records(header, 16))

    return {name.decode(): bucket(header) for name, header in bucket(data[meta + 32:meta + 48]).items()}
