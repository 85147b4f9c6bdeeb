"""Sends the message of a case."""

import contextlib
import email
import smtplib
import ssl

import dkim
from harness import wait

from . import keys

VERDICTS = {2: "accepted", 4: "deferred", 5: "refused"}


def message_id(number):
    return f"<case-{number}@test.example>"


def _content(number, case):
    defaults = {
        "From": case.sender or "daemon@remote.example",
        "Date": "Mon, 23 Nov 2026 10:00:00 +0000",
        "Message-ID": message_id(number),
    }
    given = email.message_from_string(case.header)
    header = [f"{name}: {value}" for name, value in defaults.items() if name not in given] + case.header.splitlines()
    content = "\r\n".join([*header, "", case.body, ""]).encode()
    if case.signed_by:
        return dkim.sign(content, b"mail", case.signed_by.encode(), keys.DKIM_KEY.read_bytes()) + content
    return content


def _connect(case):
    tls = ssl.create_default_context(cafile=keys.FOLDER / "ca.crt")
    tls.check_hostname = False
    options = {"local_hostname": case.helo, "source_address": (case.client, 0), "timeout": wait.TIMEOUT_SECONDS}
    if case.port == 465:
        return smtplib.SMTP_SSL(case.server, case.port, context=tls, **options)
    smtp = smtplib.SMTP(case.server, case.port, **options)
    smtp.starttls(context=tls)
    return smtp


def _check(reply):
    if reply[0] != 250:
        raise smtplib.SMTPResponseException(*reply)


def _attempt(number, case):
    """Returns the lines of the outcome that the client sees, and the text of the last reply.

    A refusal counts for each recipient that it affects, whichever command got it, because Postfix delays most
    refusals until RCPT.
    """
    lines, refusals = [], {}
    try:
        with contextlib.closing(_connect(case)) as smtp:
            _check(smtp.ehlo())
            lines.append(f"TLS session with {smtp.ehlo_resp.split()[0].decode()}")
            if case.login:
                smtp.user, smtp.password = case.login.split(":")
                smtp.auth("PLAIN", smtp.auth_plain)
            # Like a mail server, the client uses only the extensions that are offered.
            options = [option for option in case.options if smtp.has_extn(option.split("=")[0])]
            _check(smtp.mail(case.sender, options))
            for recipient in case.recipients:
                if (reply := smtp.docmd(f"RCPT TO:<{recipient}>"))[0] != 250:
                    refusals[recipient] = reply
            last = smtp.data(_content(number, case)) if len(refusals) < len(case.recipients) else reply
    except smtplib.SMTPResponseException as error:
        last = error.smtp_code, error.smtp_error
    except ConnectionRefusedError:
        return ["nothing listens"], ""
    print(number, refusals, last)
    lines += [f"{VERDICTS[refusals.get(recipient, last)[0] // 100]} {recipient}" for recipient in case.recipients]
    return lines, last[1].decode()


def send(number, case):
    """Returns the result of the first attempt, or, if the case retries, of the first that is not deferred."""

    def final_attempt():
        lines, reply = _attempt(number, case)
        return None if case.retries and f"deferred {case.to}" in lines else (lines, reply)

    return wait.until(f"a final reply in case {number}", final_attempt)
