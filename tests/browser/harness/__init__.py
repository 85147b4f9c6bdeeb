"""The servers and clients that the browser tests use. All of them stay on loopback."""
