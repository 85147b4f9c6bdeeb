"""Protection follows a conversation, and a clinic's administrator can mend what goes wrong in one."""

import base64
import csv
import email.policy
import json
import re
import shlex

import pytest
from harness import mail, pickup, process, wait
from harness.clinic import ANN, ENTITY, GUS, SECRET, parsed
from harness.clinic import clinic as start_clinic
from harness.next_hop import text_of

BOB = "bob@clinic.example"
LABEL = "2096f6a2-d2f7-48be-b329-b73aaa526e5d"
# The height that the browser of a small phone leaves for a page, in pixels.
FIRST_SCREEN = 520
POLICY = """
kind: Domain
name: clinic.example
recipients: any
proofManifest: true
letters: {{ organisation: Riverside Clinic, timeZone: Europe/Berlin }}
---
kind: Flow
name: secure
rules:
  - {{ name: tag, if: "hasTag('secure') || hasLabel('2096f6a2-d2f7-48be-b329-b73aaa526e5d')", encrypt: required }}
  - {{ name: keep, listener: mx, if: arrivedProtected, subjectPrefix: "[secure] " }}
---
kind: Protection
name: clinic.example
decrypt: true
encrypt:
  prefer: ["@practice.example"]
  except: ["@clinic.example"]
  lookUp: false
  otherwise: pickup
  neverDowngrade: true
  openpgpKeys: {openpgp}
  learn: {{ rootsPem: {root}, refresh: 1s, privateHosts: [127.0.0.1] }}
pickup: {{ answers: true, replyDomain: secure.clinic.example, above: 1MB, readReceipts: true }}
"""


@pytest.fixture(scope="module")
def clinic(programs, tmp_path_factory):
    with start_clinic(programs, tmp_path_factory, POLICY) as running:
        yield running


def send(clinic, message, sender=None):
    """Submits a message as the clinic's mailbox server does. Returns the bytes that each recipient gets."""
    recipients = [one.addr_spec for field in ("To", "Cc") if message[field] for one in message[field].addresses]
    mailboxes = [mailbox_behind(one) for one in recipients]
    earlier = [len(clinic.hop.contents(one)) for one in mailboxes]
    with clinic.cluster.smtp("SUBMISSION") as client:
        assert not client.sendmail(message["From"] if sender is None else sender, recipients, message.as_bytes())
    return [
        wait.until(f"a mail to {one}", lambda one=one, count=count: clinic.hop.contents(one)[count:])[0]
        for one, count in zip(mailboxes, earlier, strict=True)
    ]


def mailbox_behind(address):
    if not address.startswith("reply="):
        return address
    domain, local = address.split("@")[0].split("=")[2:]
    return f"{local}@{domain}"


def quoting(original, prefix, sender, recipient, cc=None):
    """Returns a reply or a forward, as a mail program writes it."""
    message = mail.message(sender, recipient, f"{prefix} {original['Subject']}", f"See below.\n\n> {text_of(original)}\n")
    if cc:
        message["Cc"] = cc
    assert SECRET in text_of(message)
    return message


def bounce_of(original, recipient):
    message = mail.message("MAILER-DAEMON@clinic.example", recipient, "Undelivered Mail Returned to Sender", "Over quota.")
    message.add_attachment(original)
    return message


def shows_secret(content):
    parts = (part.get_payload(decode=True) or b"" for part in parsed(content).walk())
    return any(SECRET.encode() in text for text in [content, *parts])


def message_id(clinic, recipient):
    return next(row["id"] for row in clinic.cluster.messages("--to", recipient) if not row["letterMail"])


def test_no_message_of_a_conversation_leaves_in_clear(clinic, browser):
    ca, pat, lea = clinic.ca, "pat@lab.example", "lea@home.example"
    others = home, nurse, daughter, colleague = ["ann@home.example", "nurse@lab.example", "mia@home.example", "joe@far.example"]
    ca.issue("pat", pat)

    def for_partner(content):
        assert SECRET.encode() in ca.decrypt(content, "pat")

    # 1. The partner writes to the doctor, and hides the subject inside (RFC 9788).
    hidden = f'Subject: Biopsy\r\nContent-Type: text/plain; hp="cipher"\r\nHP-Outer: Subject: Findings\r\n\r\n{SECRET}\r\n'
    first = parsed(clinic.receive(pat, ca.encrypt(ca.sign(hidden.encode(), "pat"), "ann")))
    assert first["Subject"] == "[secure] Biopsy"
    # 2 to 4. She is away. Her mailbox says so, and its rules forward to her deputy and to her home.
    absence = quoting(first, "Automatic reply:", ANN, pat)
    absence["Auto-Submitted"] = "auto-replied"
    for_partner(*send(clinic, absence, sender=""))
    forwarded = parsed(*send(clinic, quoting(first, "FW:", ANN, BOB)))
    send(clinic, quoting(first, "FW:", ANN, home))
    # 5. The deputy replies, with a copy for somebody who has no key.
    for_partner(send(clinic, quoting(forwarded, "RE:", BOB, pat, cc=nurse))[0])
    # 6 and 7. The partner writes again under a new subject, and the full mailbox returns the decrypted message.
    second = parsed(clinic.receive(pat, ca.encrypt(ENTITY, "ann")))
    for_partner(*send(clinic, bounce_of(second, pat), sender=""))
    # 8. The deputy tells the patient, and types the subject himself.
    results = quoting(forwarded, "", BOB, lea)
    results.replace_header("Subject", "Secure: your results")
    clinic.open(browser, lea, *send(clinic, results))
    # 9 and 10. She answers on the page. He replies, with a copy for her daughter.
    browser.fill("text", f"You wrote: {SECRET} What does that mean?")
    answer = parsed(clinic.next_mail(BOB, lambda: browser.press("Send the answer")))
    assert answer["Subject"] == "[secure] Re: Secure: your results"
    send(clinic, quoting(answer, "RE:", BOB, answer["Reply-To"], cc=daughter))
    # 11. He forwards her answer as an attachment, under a subject of his own.
    attached = mail.message(BOB, colleague, "See the attachment")
    attached.add_attachment(answer)
    send(clinic, attached)
    # 12. The doctor is back, and replies to the second message.
    for_partner(*send(clinic, quoting(second, "AW:", ANN, pat)))

    for outsider in [pat, lea, *others]:
        contents = clinic.hop.contents(outsider)
        assert contents and not any(map(shows_secret, contents)), outsider
    assert shows_secret(clinic.write(pat, "Is the portal secure?")), "only the conversation is protected"


def test_mail_that_does_not_decrypt_gets_the_tag_and_a_label_asks_for_encryption(clinic):
    clinic.ca.issue("stranger", "max@far.example")
    assert parsed(clinic.receive("max@far.example", clinic.ca.encrypt(ENTITY, "stranger")))["Subject"] == "[secure] Findings"
    assert parsed(clinic.receive("max@far.example", ENTITY))["Subject"] == "Findings"
    for enabled in ("True", "False"):
        message = mail.message(ANN, "max@far.example", "Results", SECRET)
        message["msip_labels"] = f"MSIP_Label_{LABEL}_Enabled={enabled}; MSIP_Label_{LABEL}_Name={LABEL};"
        content = message.as_bytes(policy=email.policy.SMTP.clone(max_line_length=998))
        with clinic.cluster.smtp("SUBMISSION") as client:
            got = clinic.next_mail("max@far.example", lambda c=content, s=client: mail.send(s, ANN, "max@far.example", c))
        assert shows_secret(got) == (enabled == "False")


def test_a_partner_whose_key_is_revoked_gets_links_until_the_key_is_removed(clinic):
    ca, cluster, sue = clinic.ca, clinic.cluster, "sue@practice.example"
    ca.issue("sue", sue)
    assert shows_secret(clinic.write(sue))
    clinic.receive(sue, ca.sign(ENTITY, "sue"))
    assert ca.decrypt(clinic.write(sue), "sue")
    large = mail.message(ANN, sue, "Scan", SECRET)
    large.add_attachment(bytes(1 << 20), "application", "pdf", filename="scan.pdf")
    assert pickup.link_in(parsed(*send(clinic, large)))

    ca.revoke("sue")
    wait.until("the new CRL to count", lambda: not ca.decrypt(clinic.write(sue), "sue"))
    assert pickup.link_in(parsed(clinic.write(sue))) and sum(map(shows_secret, clinic.hop.contents(sue))) == 1
    assert f"{sue} has had a key" in cluster.sealane("doctor", check=False).stdout
    cluster.sealane("keys", "remove", sue)
    assert shows_secret(clinic.write(sue)) and sue not in cluster.sealane("doctor", check=False).stdout

    def forms(*conditions):
        rows = csv.DictReader(cluster.sealane("message", "list", "--to", sue, "-o", "csv", *conditions).stdout.splitlines())
        return [row["encryption"] for row in rows]

    wait.until("the last record", lambda: forms("--encryption", "none") == ["none"] * 2)
    assert set(forms()) == {"none", "encrypted", "pickup", ""}


def test_a_revoked_key_in_the_policy_no_longer_counts_once_it_is_removed(clinic):
    cluster = clinic.cluster
    fingerprint = re.search(r"^fpr:+(\w+)", clinic.gpg("--list-keys --with-colons"), re.MULTILINE)[1]
    revocation = (clinic.ca.folder / "openpgp-revocs.d" / f"{fingerprint}.rev").read_text().split("\n:", 1)[1]
    revoked = re.sub(r"openpgpKeys: .*", lambda _: f"openpgpKeys: {json.dumps(clinic.gpg('--export --armor') + revocation)}", clinic.policy)
    for _ in range(2):
        cluster.apply(revoked)
        assert pickup.link_in(parsed(clinic.write(GUS)))
        cluster.sealane("keys", "remove", GUS)
        assert shows_secret(clinic.write(GUS)) and f"{GUS} has had" not in cluster.sealane("doctor", check=False).stdout
        cluster.apply(clinic.policy)
        assert parsed(clinic.write(GUS)).get_content_type() == "multipart/encrypted"


def show_mail(browser, message, name):
    browser.open("data:text/html;charset=utf-8;base64," + base64.b64encode(message.get_body(("html",)).get_content().encode()).decode())
    browser.review(name)


def test_a_patient_with_a_phone_sees_the_clinic_and_then_the_letter(clinic, browser):
    ida, desk = "ida@home.example", "reception@clinic.example"
    letter = mail.message("noreply@clinic.example", ida, "[secure] The results of your examination of 3 January", SECRET)
    letter["Reply-To"], letter["Disposition-Notification-To"] = desk, "eve@far.example"
    letter.add_alternative(f'<p id="first">{SECRET}</p><p>Dr Ann Lee<img src="https://logo.example/a.png"></p>', subtype="html")
    letter.add_attachment(b"%PDF", "application", "pdf", filename="report.pdf")
    notice = parsed(*send(clinic, letter))
    browser.open(pickup.link_in(notice))
    browser.review("patient-welcome")
    browser.fill("code", pickup.ask_for_code(browser, clinic.hop, ida))
    browser.review("patient-code")
    browser.press("Open the message")
    browser.review("patient-letter")

    browser.use_width("narrow")
    top = browser.one("iframe").rect["y"]
    with browser.frame():
        line = browser.one("#first").rect
    assert top + line["y"] + line["height"] < FIRST_SCREEN
    assert not browser.all("[role=alert]") and "Some images are not shown." in browser.text(".note")

    (scan := clinic.ca.folder / "scan.pdf").write_bytes(bytes(25_000_000))
    browser.fill("text", "Grüße <b>\nIda")
    browser.one("[name=files]").send_keys(str(scan))
    browser.press("Send the answer")
    assert "too large" in browser.text("[role=alert]") and desk in browser.text()
    assert browser.one("[name=text]").get_property("value") == "Grüße <b>\nIda"
    browser.review("patient-answer-too-large")
    answer = parsed(clinic.next_mail(desk, lambda: browser.press("Send the answer")))
    assert desk in browser.text() and "Grüße <b> Ida" in text_of(answer)
    browser.review("patient-answer-sent")
    assert pickup.link_in(parsed(*send(clinic, mail.message(desk, answer["Reply-To"], "No tag"))))

    receipt = clinic.hop.wait_for("noreply@clinic.example", "was opened")
    assert receipt.get_param("report-type") == "disposition-notification" and not clinic.hop.contents("eve@far.example")
    for name, one in zip(["notice", "code"], clinic.hop.mails(ida), strict=False):
        assert one["From"].addresses[0].display_name == "Riverside Clinic" and "could not" not in text_of(one)
        show_mail(browser, one, f"patient-mail-{name}")


def test_a_help_desk_resends_one_notice_and_withdraws_one_link(clinic, browser):
    cluster, zoe, right, wrong = clinic.cluster, "zoe@clinic.example", "tom@home.example", "tim@home.example"
    cluster.issue("desk", "--role", "helpdesk", "--domain", "clinic.example")
    cluster.issue("other-desk", "--role", "helpdesk", "--domain", "shop.example")
    letter = mail.message(zoe, f"{right}, {wrong}", "[secure] Results", SECRET)
    letter["Disposition-Notification-To"] = zoe
    notices = send(clinic, letter)
    clinic.open(browser, wrong, notices[1])
    clinic.hop.wait_for(zoe, "was opened")
    queued = message_id(clinic, right)

    def change(action, recipient, identity="desk"):
        return cluster.sealane("message", action, queued, "--recipient", recipient, identity=identity, check=False)

    assert "not in the queue" in change("withdraw", wrong, "other-desk").stderr
    assert right in change("resend", "eve@far.example").stderr
    assert json.loads(change("withdraw", wrong.upper()).stdout)["openedAt"]
    browser.fill("text", "Not mine")
    browser.press("Send the answer")
    assert "no longer available" in browser.text("[role=alert]") and browser.one("#unsent").get_property("value") == "Not mine"
    assert wrong in text_of(clinic.hop.wait_for(zoe, "withdrawn"))

    wait.until("the request to be taken", lambda: change("resend", right).returncode == 0)
    again = wait.until("the second notice", lambda: clinic.hop.contents(right)[1:])[0]
    assert pickup.link_in(parsed(again)) == pickup.link_in(parsed(notices[0]))
    clinic.open(browser, right, again)
    wait.until("one receipt for each", lambda: len(clinic.hop.mails(zoe, "Read: ")) == 2)
    audit = cluster.sealane("audit").stdout
    assert "pickup.withdraw" in audit and "pickup.resend" in audit and wrong not in audit


def all_records(cluster, folder):
    """Returns a backup of all records, decrypted."""
    folder.mkdir()
    (folder / "passphrase").write_text("a long passphrase\n")
    cluster.sealane("backup", "create", "--encrypt", "--passphrase-file", folder / "passphrase", "--out", folder / "backup")
    # age reads a passphrase only from a terminal.
    decrypt = shlex.join(["age", "--decrypt", "--output", str(folder / "plain"), str(folder / "backup")])
    process.run("script", "-qec", decrypt, "/dev/null", input="a long passphrase\n")
    return (folder / "plain").read_bytes()


def test_a_patient_is_found_and_forgotten_in_every_form(clinic, browser, tmp_path):
    cluster, kim, name = clinic.cluster, "kim@clinic.example", "quillfeather"
    patient = f"{name}@home.example"
    clinic.open(browser, patient, clinic.write(patient, "[secure] Results", kim))
    browser.fill("text", "Thank you.")
    (report := tmp_path / "my-diagnosis.pdf").write_bytes(b"%PDF")
    browser.one("[name=files]").send_keys(str(report))
    answer = parsed(clinic.next_mail(kim, lambda: browser.press("Send the answer")))
    send(clinic, mail.message(kim, answer["Reply-To"], "Re: Results", SECRET))
    send(clinic, mail.message(kim, f"{BOB}, {answer['Reply-To']}", "Both"))

    (own,) = wait.until("her answer", lambda: cluster.messages("--from", patient, "--state", "delivered"))
    cluster.sealane("message", "proof", own["id"], "--out", tmp_path / "proof.html")
    proof = (tmp_path / "proof.html").read_text()
    assert "Answer on the pick-up page from" in proof and "is a notification" not in proof
    for row in cluster.messages("--to", patient):
        if not row["letterMail"]:
            cluster.sealane("queue", "delete", row["id"], "--yes")
    assert name.encode() in all_records(cluster, tmp_path / "before")

    wait.until("an empty queue", lambda: not cluster.json("message", "forget", "--address", patient)["queued"])
    left = [all_records(cluster, tmp_path / "after"), cluster.sealane("events").stdout.encode()]
    for row in cluster.messages("--limit", "1000"):
        cluster.sealane("message", "proof", row["id"], "--out", file := tmp_path / row["id"], check=False)
        left += [json.dumps(row).encode(), file.read_bytes() if file.exists() else b""]
    in_base64 = [base64.b64encode(f"{'.' * shift}{name}".encode())[4:-4] for shift in range(3)]
    for form in [name.encode(), name.upper().encode(), name.encode().hex().encode(), report.name.encode(), *in_base64]:
        assert not [text[max(0, text.find(form) - 200) :][:400] for text in left if form in text]
