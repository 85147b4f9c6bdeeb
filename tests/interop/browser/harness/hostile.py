"""Text that would run as a script if a page failed to escape it."""


def script(field):
    """Returns markup that leaves an attribute value or a text, and then runs a script.

    It names the field in which it is sent, and is short enough for the local part of an address.
    """
    return f"\"'><img src=x {trace(field)}>"


def long_script(field):
    """Returns `script`, preceded by markup that also leaves the elements whose content is raw text."""
    return f"</title></textarea><script>alert(1)</script>{script(field)}"


def address(field, domain):
    """Returns an address that has `script` as its quoted local part."""
    escaped = script(field).replace('"', '\\"')
    return f'"{escaped}"@{domain}'


def trace(field):
    """Returns the part of `script` that a page shows in the same way however it quotes the field."""
    return f"onerror=alert(/{field}/)"
