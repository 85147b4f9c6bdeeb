"""The servers and clients that the browser tests and those in tests/interop/clients use. All of them stay on loopback."""
