"""A clinic that uses Sealane as its encryption gateway."""

import contextlib
import email
import email.policy
import itertools
import json

from . import mail, pickup, process, smime, wait
from .cluster import cluster as start_cluster
from .next_hop import text_of

ANN = "ann@clinic.example"
GUS = "gus@practice.example"
SECRET = "The biopsy is benign."
ENTITY = f"Content-Type: text/plain\r\n\r\n{SECRET}\r\n".encode()


class Clinic:
    def __init__(self, cluster, ca, policy):
        self.cluster, self.hop, self.ca = cluster, cluster.next_hop, ca
        self._numbers = itertools.count()
        self.gpg(f"--quick-generate-key {GUS} future-default default 0")
        self.policy = policy.format(root=json.dumps(ca.root), openpgp=json.dumps(self.gpg("--export --armor")))
        cluster.apply(self.policy)
        self.add_user("ann")

    def gpg(self, arguments):
        return self.ca.run(f"gpg --homedir . --batch --pinentry-mode loopback --passphrase= {arguments}").stdout

    def change_keys(self, *arguments):
        self.cluster.sealane("keys", *arguments)
        # This waits until the relays have the present policy.
        self.cluster.apply("kind: Domain\nname: other.example\n")

    def add_user(self, name):
        (password := self.ca.folder / "password").write_text(f"{smime.PASSWORD}\n")
        self.change_keys("add", self.ca.issue(name, f"{name}@clinic.example"), "--password-file", password)

    def states(self, owner):
        return [key["state"] for key in self.cluster.json("keys", "list", owner)["keys"]]

    def submit(self, sender, recipient, subject):
        content = mail.message(sender, recipient, subject, SECRET).as_bytes()
        with self.cluster.smtp("SUBMISSION", relay=next(self._numbers) % 2) as client:
            return mail.send(client, sender, recipient, content)

    def next_mail(self, recipient, action):
        """Returns the bytes of the mail that `recipient` gets because of `action`."""
        earlier = len(self.hop.contents(recipient))
        assert action() in (250, None)
        return wait.until(f"a mail to {recipient}", lambda: self.hop.contents(recipient)[earlier:])[0]

    def write(self, recipient, subject="Results", sender=ANN):
        return self.next_mail(recipient, lambda: self.submit(sender, recipient, subject))

    def receive(self, sender, entity, recipient=ANN):
        content = f"From: {sender}\r\nTo: {recipient}\r\nSubject: Findings\r\n".encode() + entity
        with self.cluster.smtp("MX") as client:
            return self.next_mail(recipient, lambda: mail.send(client, sender, recipient, content))

    def open(self, browser, recipient, notice):
        assert SECRET.encode() not in notice and "not confidential" in text_of(parsed(notice))
        browser.open(pickup.link_in(parsed(notice)))
        browser.fill("code", pickup.ask_for_code(browser, self.hop, recipient))
        browser.press("Open the message")
        assert SECRET in browser.text()


def parsed(content):
    return email.message_from_bytes(content, policy=email.policy.default)


@contextlib.contextmanager
def clinic(programs, tmp_path_factory, policy):
    """`policy` has the fields `root`, for the partners' CA, and `openpgp`, for the key of GUS."""
    with (
        start_cluster(programs, tmp_path_factory.mktemp("clinic")) as cluster,
        smime.authority(tmp_path_factory.mktemp("ca")) as ca,
    ):
        try:
            yield Clinic(cluster, ca, policy)
        finally:
            process.run("gpgconf", "--homedir", ca.folder, "--kill", "all")
