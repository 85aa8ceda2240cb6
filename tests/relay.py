"""relay.py HOST PORT TARGET SECONDS: relays TCP to a port on loopback or to a Unix socket, with this round-trip time.

After SIGUSR1 it holds back responses, and after SIGUSR2 requests, until SIGCONT.
"""

import asyncio
import signal
import sys
from contextlib import closing, suppress

HOST, PORT, TARGET = sys.argv[1:4]
ROUND_TRIP = float(sys.argv[4])
REQUESTS_PASS, RESPONSES_PASS = asyncio.Event(), asyncio.Event()


async def forward(source: asyncio.StreamReader, sink: asyncio.StreamWriter, passes: asyncio.Event) -> None:
    with closing(sink), suppress(OSError):
        while chunk := await source.read(65_536):
            await passes.wait()
            asyncio.get_running_loop().call_later(ROUND_TRIP / 2, sink.write, chunk)
        await asyncio.sleep(ROUND_TRIP / 2 + 0.001)


async def connect(requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
    with closing(client), suppress(OSError):
        # TCP's handshake takes a round trip.
        await asyncio.sleep(ROUND_TRIP)
        opening = asyncio.open_connection("127.0.0.1", int(TARGET)) if TARGET.isdigit() else asyncio.open_unix_connection(TARGET)
        responses, server = await opening
        await asyncio.gather(forward(requests, server, REQUESTS_PASS), forward(responses, client, RESPONSES_PASS))


def heal() -> None:
    REQUESTS_PASS.set()
    RESPONSES_PASS.set()


async def main() -> None:
    heal()
    loop = asyncio.get_running_loop()
    loop.add_signal_handler(signal.SIGUSR1, RESPONSES_PASS.clear)
    loop.add_signal_handler(signal.SIGUSR2, REQUESTS_PASS.clear)
    loop.add_signal_handler(signal.SIGCONT, heal)
    server = await asyncio.start_server(connect, HOST, int(PORT))
    await server.serve_forever()


asyncio.run(main())
