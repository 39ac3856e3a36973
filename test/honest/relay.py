"""A Relay passes TCP connections on with a delay, like a long cable."""
import asyncio
import contextlib
import threading


class Relay:
    def __init__(self, port, target_port, one_way_seconds):
        self.target_port, self.delay = target_port, one_way_seconds
        self.tasks = set()  # the loop has only weak references
        self.ready = threading.Event()
        self.thread = threading.Thread(target=asyncio.run, args=(self.run(port),))
        self.thread.start()
        self.ready.wait()

    def close(self):
        self.loop.call_soon_threadsafe(self.stopped.set)
        self.thread.join()

    async def run(self, port):
        self.loop, self.stopped = asyncio.get_running_loop(), asyncio.Event()
        try:
            server = await asyncio.start_server(self.serve, "127.0.0.1", port, backlog=4096)
        finally:
            self.ready.set()
        await self.stopped.wait()
        server.close()

    async def serve(self, reader, writer):
        self.tasks.add(asyncio.current_task())
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self.target_port)
            with contextlib.closing(far_writer):
                await asyncio.gather(self.copy(reader, far_writer), self.copy(far_reader, writer))

    async def copy(self, reader, writer):
        queue = asyncio.Queue()

        async def deliver():
            while True:
                due, data = await queue.get()
                await asyncio.sleep(due - self.loop.time())
                if not data or writer.is_closing():
                    return writer.close()
                writer.write(data)
        delivery = asyncio.create_task(deliver())
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                queue.put_nowait((self.loop.time() + self.delay, data))
        queue.put_nowait((self.loop.time() + self.delay, b""))
        await delivery
