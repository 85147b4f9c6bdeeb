"""Runs one site with Postfix or Sealane, in namespaces that have no route to any other machine."""
