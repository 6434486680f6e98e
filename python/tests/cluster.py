"""Real nodes in their own processes, and a round-robin proxy in front of their gateways."""

import contextlib
import itertools
import json
import os
import select
import shutil
import socket
import socketserver
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Literal, TypeVar

import httpx

T = TypeVar("T")
ROOT = Path(__file__).parents[2]
NODE = os.environ.get("MESH_NODE") or shutil.which("node", path=ROOT / "node_modules/.bin") or "node"
PATIENCE_SECONDS = 60


def until(what: str, condition: Callable[[], T | None], seconds: float = PATIENCE_SECONDS) -> T:
    """Polls until the condition returns a true value, and returns that."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"Timed out waiting for {what}."
        time.sleep(0.02)
    return value


class Node:
    """A node with these options of `createNode()`. The default export of the module `agents` is called with it."""

    url: str
    addresses: list[str]

    def __init__(self, options: dict[str, Any], agents: Path | None = None) -> None:
        command = [NODE, str(Path(__file__).with_name("node.ts")), json.dumps(options)]
        command += [agents.as_uri()] if agents else []
        env = {"NODE_COMPILE_CACHE": str(ROOT / "node_modules/.cache/compiled"), **os.environ}
        self.process = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def listening(self) -> "Node":
        assert self.process.stdout is not None
        line = self.process.stdout.readline()
        assert line, "The node has exited."
        started = json.loads(line)
        self.url, self.addresses = started.get("url", ""), started["addresses"]
        return self

    def ready(self) -> "Node":
        """Waits until the node listens and, if it is a gateway, has found the control plane."""
        self.listening()
        with httpx.Client(trust_env=False, timeout=PATIENCE_SECONDS) as client:
            for path in ("/replicated/counts", "/healthz") if self.url else ():
                until(path, lambda: client.get(self.url + path).is_success)  # noqa: B023
        return self

    def stop(self) -> None:
        """Drains the node as a deployment does, and waits for its exit."""
        self.process.terminate()
        self.process.wait(PATIENCE_SECONDS)
        self.kill()

    def kill(self) -> None:
        with self.process:
            self.process.kill()


Fault = Literal["refuse", "lose", "cut"] | None


class Proxy(socketserver.ThreadingTCPServer):
    """Sends each request to the next of `backends`, and repeats nothing. A backend that fails gives 502.

    `requests` has each request's method and path, as in "POST /jobs/1/step?name=a". `fault` is called with that text,
    and may block. It returns None to pass the request on, "refuse" to answer 502 without doing so, "lose" to answer 502
    in place of the backend's response, or "cut" to break the connection after the first bytes of the response's body.
    Like nginx by default, it drops the header that asks for a WebSocket unless `passes_channels` is set.
    """

    daemon_threads = True
    request_queue_size = 512

    def __init__(self, backends: list[str]) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.backends = backends
        self.requests: list[str] = []
        self.fault: Callable[[str], Fault] = lambda _request: None
        self.passes_channels = False
        self.channels: dict[socket.socket, str] = {}
        """The clients of the open WebSockets, each with its backend."""
        self.uploads: list[bytes] = []
        """What the workers have sent on their WebSockets. It is masked."""
        self.lost: set[socket.socket] = set()
        """These WebSockets lose all data and never close, as when a laptop changes its network."""
        self.most_open = 0
        """The most connections that it has had at a time."""
        self._open: set[socket.socket] = set()
        self._turns = itertools.count()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def cut_channels(self) -> None:
        for client in list(self.channels):
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)

    def shutdown_request(self, request: Any) -> None:
        self._open.discard(request)
        super().shutdown_request(request)

    def finish_request(self, request: Any, client_address: Any) -> None:
        self._open.add(request)
        self.most_open = max(self.most_open, len(self._open))
        with contextlib.suppress(OSError), request.makefile("rb") as reader:
            lines = list(itertools.takewhile(bytes.strip, reader))
            if not lines:
                return
            lengths = [int(line[15:]) for line in lines if line.lower().startswith(b"content-length:")]
            head = b"".join(line for line in lines if not line.lower().startswith(b"connection:"))
            is_channel = self.passes_channels and b"upgrade: websocket" in head.lower()
            message = head + b"connection: %s\r\n\r\n" % (b"upgrade" if is_channel else b"close")
            message += reader.read(sum(lengths))
            target = lines[0].decode().rpartition(" ")[0]
            self.requests.append(target)
            fault = self.fault(target)
            if fault == "refuse" or not (self._tunnel if is_channel else self._forward)(request, message, fault):
                request.sendall(b"HTTP/1.1 502 Bad Gateway\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")

    def _tunnel(self, client: socket.socket, message: bytes, _fault: Fault) -> bool:
        backends = list(self.backends)
        with contextlib.suppress(OSError, ZeroDivisionError):
            url = backends[next(self._turns) % len(backends)]
            with socket.create_connection(("127.0.0.1", httpx.URL(url).port or 80)) as backend:
                for one in (client, backend):
                    one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                backend.sendall(message)
                self.channels[client] = url
                peers = {client: backend, backend: client}
                while peers:
                    for source in select.select(list(peers), [], [])[0]:
                        chunk, is_lost = source.recv(65536), client in self.lost
                        if not chunk and is_lost:
                            del peers[source]
                        elif not chunk:
                            peers.clear()
                            break
                        elif not is_lost:
                            peers[source].sendall(chunk)
                            self.uploads += [chunk] if source is client else []
        return self.channels.pop(client, None) is not None

    def _forward(self, client: socket.socket, message: bytes, fault: Fault) -> bool:
        """Returns whether the client has got a part of the response."""
        backends, sent = list(self.backends), b""
        with contextlib.suppress(OSError, ZeroDivisionError):
            port = httpx.URL(backends[next(self._turns) % len(backends)]).port
            with socket.create_connection(("127.0.0.1", port or 80)) as backend:
                backend.sendall(message)
                # The client's socket becomes readable when it disconnects.
                while client not in select.select([client, backend], [], [])[0]:
                    chunk = backend.recv(65536)
                    if not chunk or fault == "lose":
                        break
                    sent = (sent + chunk)[:65536]
                    if fault == "cut" and sent.partition(b"\r\n\r\n")[2]:
                        client.sendall(chunk[:-12])
                        break
                    client.sendall(chunk)
        return bool(sent)


class Cluster:
    """A voter, which also runs the agents of agents.ts, and gateways without a disk. `urls` has those that run."""

    def __init__(self, folder: Path) -> None:
        options = {"dataDir": str(folder), "controlPlane": {"expect": 1}}
        self.voter = Node(options, Path(__file__).with_name("agents.ts")).ready()
        self.gateways: list[Node] = []
        self.urls: list[str] = []

    def start(self, count: int = 1, **http2: Any) -> list[Node]:
        """Starts gateways with these options of `transports.http2`, and adds them to the proxies once they serve."""
        options = {"bootstrap": self.voter.addresses, "transports": {"http2": {"listen": "127.0.0.1:0", **http2}}}
        started = [Node(options) for _ in range(count)]
        self.gateways += started
        self.urls += [node.ready().url for node in started]
        return started

    def stop(self, gateway: Node) -> None:
        """Drains a gateway. The proxies use it until it has exited, as a slow health check would."""
        gateway.stop()
        self.remove(gateway)

    def kill(self, gateway: Node) -> None:
        """Kills a gateway. The proxies answer 502 for it until `remove()` or the end of the test."""
        gateway.kill()

    def remove(self, gateway: Node) -> None:
        gateway.kill()
        self.gateways.remove(gateway)
        self.urls.remove(gateway.url)

    def repair(self) -> None:
        """Leaves exactly two running gateways."""
        running = [node for node in self.gateways if node.process.poll() is None]
        for node in [node for node in self.gateways if node not in running[:2]]:
            self.stop(node)
        self.start(2 - len(self.gateways))

    def close(self) -> None:
        for node in (*self.gateways, self.voter):
            node.kill()
