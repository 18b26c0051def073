# SPDX-License-Identifier: Apache-2.0
"""A webhook on the port of its argument that prints a line for each alert. /moved leads to /hook."""

import base64
import http.server
import json
import sys


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path.startswith("/moved"):
            self.send_response(307)
            self.send_header("Location", self.path.replace("/moved", "/hook"))
        else:
            login = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic ")).decode()
            for alert in message["alerts"]:
                print(alert["status"], alert["labels"]["alertname"], self.path, login)
            self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()


http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
