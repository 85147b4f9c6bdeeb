"""A server for socketmap_table(5)."""

import os
import socketserver

REPLIES = {
    "mailbox ann@club.example": "OK ann",
    "mailbox bob@club.example": "OK bob",
    "mailbox broken@club.example": "TEMP the database is down",
    "alias bob@club.example": "OK bob@club.example,bob@home.example",
    "alias board@club.example": "OK ann@club.example, bob@club.example",
    "alias info@club.example": "OK board@club.example",
}


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        length = b""
        while byte := self.rfile.read(1):
            if byte != b":":
                length += byte
                continue
            reply = REPLIES.get(self.rfile.read(int(length) + 1)[:-1].decode().lower(), "NOTFOUND ")
            self.wfile.write(f"{len(reply)}:{reply},".encode())
            length = b""


os.umask(0)
socketserver.ThreadingUnixStreamServer("/srv/maps.sock", Handler).serve_forever()
