"""The tests of the web console."""
