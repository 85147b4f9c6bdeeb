"""Writing and sending messages."""

import email.message
import email.policy
import email.utils


def message(sender, recipient, subject, text="Hello.\n"):
    mail = email.message.EmailMessage(email.policy.SMTP)
    mail["From"], mail["To"], mail["Subject"] = sender, recipient, subject
    mail["Date"] = email.utils.formatdate()
    mail["Message-ID"] = email.utils.make_msgid(domain="client.example")
    mail.set_content(text)
    return mail


def send(client, sender, recipient, content):
    """Makes one transaction, and returns the code of its last reply.

    The addresses are sent as they are, whereas smtplib's own methods would rewrite unusual ones.
    """
    code, _ = client.docmd(f"MAIL FROM:<{sender}>")
    if code == 250:
        code, _ = client.docmd(f"RCPT TO:<{recipient}>")
    if code == 250:
        return client.data(content)[0]
    client.rset()
    return code
