"""The console as a service, and the OpenID provider at which people sign in to it."""

import contextlib
import json
import pathlib
import secrets

from . import hostile, process

ACCOUNTS = {
    "ada": {"email": "ada@clinic.example", "groups": ["staff", "mail-admins"]},
    "hal": {"email": "hal@shop.example", "groups": ["staff", "shop-support"]},
    "nina": {"email": "nina@shop.example", "groups": ["staff", "newsletter-support"]},
    "guest": {"email": "guest@clinic.example", "groups": ["staff", hostile.long_script("group")]},
    "mallory": {"email": hostile.long_script("person"), "groups": ["mail-admins"]},
}
ROLES = [
    {"group": "mail-admins", "role": "admin"},
    {"group": "shop-support", "role": "helpdesk", "domains": ["shop.example"]},
    {"group": "newsletter-support", "role": "helpdesk", "submitters": ["newsletter"]},
]


class TeamConsole:
    def __init__(self, url, issuer):
        self.url = url
        self.issuer = issuer
        self._cookies = {}

    def sign_in(self, browser, account, path="/"):
        """Opens a page of the console, and logs in at the provider to which that leads."""
        browser.open(self.url + path)
        assert browser.driver.current_url.startswith(self.issuer), browser.text("body")
        browser.fill("account", account)
        browser.press("Log in")

    def resume(self, browser, account):
        """Gives the browser a session that several tests share, which is faster than a login for each."""
        if account not in self._cookies:
            self.sign_in(browser, account, "/cluster")
            (self._cookies[account],) = browser.driver.get_cookies()
        cookie = self._cookies[account]
        browser.devtools("Network.setCookie", url=self.url, name=cookie["name"], value=cookie["value"], secure=True)


@contextlib.contextmanager
def team_console(cluster):
    folder, ca = cluster.folder, str(cluster.pki / "ca.crt")
    provider_port, console_port = process.free_port(), process.free_port()
    # The two host names differ, so that the browser applies its rules for cookies across sites.
    issuer, url = f"https://127.0.0.1:{provider_port}", f"https://localhost:{console_port}"
    secret = secrets.token_urlsafe()
    (folder / "client-secret").write_text(secret + "\n")
    provider = {
        "issuer": issuer,
        **cluster.issue("provider", "--public", "--dns", "localhost", "--ip", "127.0.0.1"),
        "client": {"client_id": "sealane", "client_secret": secret, "redirect_uris": [f"{url}/login/callback"]},
        "accounts": ACCOUNTS,
    }
    console = {
        "url": url,
        "listen": f"127.0.0.1:{console_port}",
        "certificate": cluster.issue("console-https", "--public", "--dns", "localhost"),
        "controlPlane": cluster.variables()["CONTROL_ADDRS"].split(","),
        "identity": {**cluster.issue("web", "--role", "console"), "ca": ca},
        "hostnames": ["relay-node-1.demo.example", "relay-node-2.demo.example"],
        "nameServer": cluster.name_server,
        "oidc": {"issuer": issuer, "clientId": "sealane", "clientSecretFile": str(folder / "client-secret"), "ca": ca},
        "roles": ROLES,
    }
    (folder / "provider.json").write_text(json.dumps(provider))
    (folder / "console.yaml").write_text(json.dumps(console))
    script = pathlib.Path(__file__).with_name("provider.js")
    run_provider = ["env", f"NODE_PATH={process.node_modules()}", "node", script, folder / "provider.json"]
    run_console = [cluster.programs / "sealane", "console", "--config", folder / "console.yaml"]
    with (
        process.server(run_provider, provider_port, folder / "provider.log"),
        process.server(run_console, console_port, folder / "console.log"),
    ):
        yield TeamConsole(url, issuer)
