"""A port without TLS or password for programs that know neither: each connection to it becomes one over TLS, logged in as a user."""

import asyncio
import contextlib
import ssl
import threading

from lib import encode


class Tunnel:
    def __init__(self, port, ca, user, password):
        self.target, self.login = port, encode(("AUTH", user, password))
        self.context = ssl.create_default_context(cafile=ca)
        self.problems = []
        self.tasks = set()  # the loop does not keep them alive
        started = threading.Event()
        self.thread = threading.Thread(target=lambda: asyncio.run(self._serve(started)), daemon=True)
        self.thread.start()
        started.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.loop.call_soon_threadsafe(self.ended.set)
        self.thread.join()

    async def _serve(self, started):
        self.loop, self.ended = asyncio.get_running_loop(), asyncio.Event()
        server = await asyncio.start_server(self._carry, "127.0.0.1", 0)
        self.port = server.sockets[0].getsockname()[1]
        started.set()
        await self.ended.wait()
        server.close()

    async def _carry(self, near_reader, near_writer):
        self.tasks.add(asyncio.current_task())
        with contextlib.closing(near_writer), contextlib.suppress(asyncio.CancelledError):
            try:
                far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self.target, ssl=self.context)
                far_writer.write(self.login)
                reply = await far_reader.readline()
            except OSError as error:
                self.problems.append(error)
                return
            with contextlib.closing(far_writer):
                if reply == b"+OK\r\n":
                    await asyncio.gather(self._copy(near_reader, far_writer), self._copy(far_reader, near_writer))
                else:
                    self.problems.append(reply)

    @staticmethod
    async def _copy(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)
                await writer.drain()
