"""An HTTP server on loopback, in a thread of the tests' process."""

import contextlib
import threading

from harness import wait


@contextlib.contextmanager
def serving(server):
    """Runs a server of `socketserver` for the duration of the context, and yields its URL."""
    with server:
        thread = threading.Thread(target=server.serve_forever, args=(wait.POLL_SECONDS,))
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()
