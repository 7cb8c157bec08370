"""An app that logs each request, and responds with its process ID and its secret."""

import os
from http.server import BaseHTTPRequestHandler
from socketserver import TCPServer


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"process {os.getpid()} has {os.environ['PASSWORD']}".encode())


TCPServer.allow_reuse_address = True
TCPServer.timeout = 1
server = TCPServer(("127.0.0.1", int(os.environ["PORT"])), Handler)

# An app outlives its agent. This one ends when the test removes its directory.
while os.path.exists(os.environ["NEKOQ_DATA_DIR"]):
    server.handle_request()
