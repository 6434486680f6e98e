"""A mock of a model's HTTP API."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Provider(ThreadingHTTPServer):
    """Gives every request the latest `answer()`. For the status 0, it closes the connection."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.answer(0)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def answer(self, status: int, body: Any = None, headers: dict[str, str] | None = None) -> None:
        """A text is sent as an event stream."""
        self.status = status
        self.body = (body if isinstance(body, str) else json.dumps(body or {})).encode()
        self.headers = {
            "content-type": "text/event-stream" if isinstance(body, str) else "application/json",
            "content-length": str(len(self.body)),
            **(headers or {}),
        }


class _Handler(BaseHTTPRequestHandler):
    server: Provider

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("content-length", 0)))
        if self.server.status:
            self.send_response_only(self.server.status)
            for name, value in self.server.headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(self.server.body)
