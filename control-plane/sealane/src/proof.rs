//! `sealane message proof`: a self-contained, signed HTML page that can be verified without
//! Sealane.
use crate::{Connection, message, trace};
use anyhow::{Context, bail};
use data_encoding::BASE64;
use sealane_evidence::{Keys, PublicKey, note, statement};
use sealane_types::MessageId;
use std::{fmt::Write as _, io::Write as _, path::Path};

/// Writes the proof page for a message. `only` restricts it to one recipient, unless it is empty.
pub(crate) async fn run(
    connection: &Connection,
    id: &str,
    only: &str,
    to: &Path,
) -> anyhow::Result<()> {
    let id = match id.trim().parse::<MessageId>() {
        Ok(id) => id,
        Err(_) => by_message_id(connection, id).await?,
    };
    let found = trace::open(connection, id, only).await?;
    if !statement::lines(&found.delivery).any(|(name, _)| name == "to") {
        bail!(
            "--recipient: the message was not for {only}: sealane message show names its recipients"
        );
    }
    let keys = Keys::parse(&found.key)?;
    let page = page(&found.delivery, &keys).context("the answer is not signed by its key")?;
    let file = std::fs::File::options()
        .write(true)
        .create_new(true)
        .open(to);
    let mut file = file.with_context(|| format!("--to {}", to.display()))?;
    file.write_all(page.as_bytes())
        .with_context(|| format!("--to {}", to.display()))?;
    say!(
        "{}: open it in a browser, print it, or send it on",
        to.display()
    );
    Ok(())
}

async fn by_message_id(connection: &Connection, id: &str) -> anyhow::Result<MessageId> {
    let found = message::find(connection, id).await?;
    match found.messages.as_slice() {
        [one] => Ok(MessageId::from_slice(&one.id)?),
        [] => bail!("{id} is not known: it was never accepted, or its history has expired"),
        _ => bail!("several messages have this Message-ID: sealane message show lists their ids"),
    }
}

/// Escapes text for HTML content and quoted attributes.
fn html(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => safe.push_str("&amp;"),
            '<' => safe.push_str("&lt;"),
            '>' => safe.push_str("&gt;"),
            '"' => safe.push_str("&quot;"),
            '\'' => safe.push_str("&#39;"),
            c => safe.push(c),
        }
    }
    safe
}

/// Returns the table label for a field of the signed statement. Fields without a label appear only
/// in the signed text.
fn label(name: &str) -> Option<&'static str> {
    Some(match name {
        "server" => "Server that says this",
        "from" => "From",
        "message-id" => "Message-ID",
        "size" => "Size in bytes",
        "accepted" => "Taken from the sender",
        "check" => "Check of the message",
        "content" => "Signature and encryption",
        "access-rule" => "Rule that let it pass",
        "to" => "To",
        "state" => "Outcome",
        "at" => "At",
        "taken-by" => "Server that answered",
        "over" => "Encrypted with",
        "verification" => "How that server was checked",
        "reply" => "Its reply",
        "attempts" => "Attempts",
        "attempt-at" => "Attempt that did not deliver",
        "attempt-taken-by" => "\u{2013} server",
        "attempt-over" => "\u{2013} encrypted with",
        "attempt-reply" => "\u{2013} reason",
        _ => return None,
    })
}

fn row(page: &mut String, name: &str, value: &str) {
    if let Some(label) = label(name) {
        let _ = writeln!(page, "<tr><th>{label}</th><td>{}</td></tr>", html(value));
    }
}

const HEAD: &str = "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n<title>Proof of delivery</title>\n\
<style>body{font:16px/1.5 sans-serif;max-width:50em;margin:2em auto;padding:0 1em}th{text-align:left;vertical-align:top;\
padding-right:1.5em;font-weight:normal;color:#555}td{overflow-wrap:anywhere}pre{white-space:pre-wrap;\
overflow-wrap:anywhere;background:#f4f4f4;padding:1em;font-size:13px}table{margin:1em 0;border-top:1px solid #ccc}\
</style></head><body>\n<h1>Proof of delivery</h1>\n";

/// Renders the page. Returns `None` if the note is not signed by any of `keys`.
fn page(signed: &str, keys: &Keys) -> Option<String> {
    let (text, key) = note::open(signed, keys)?;
    let mut page = format!("{HEAD}<table>\n");
    for (name, value) in statement::lines(text) {
        if name == "to" {
            page.push_str("</table>\n<table>\n");
        }
        row(&mut page, name, value);
    }
    page.push_str("</table>\n");
    page.push_str(&how_to_check(signed, text, key)?);
    page.push_str("</body></html>\n");
    Some(page)
}

fn how_to_check(signed: &str, text: &str, key: &PublicKey) -> Option<String> {
    let signature = signed.trim_end().rsplit(' ').next()?;
    let signature = BASE64.decode(signature.as_bytes()).ok()?;
    let file = |name: &str, bytes: &[u8]| {
        let bytes = BASE64.encode(bytes);
        format!(
            "<a download=\"{name}\" href=\"data:application/octet-stream;base64,{bytes}\">{name}</a>"
        )
    };
    let files = [
        file("statement.txt", text.as_bytes()),
        file("signature.bin", signature.get(4..)?),
        file("key.pem", key.pem().as_bytes()),
    ];
    Some(format!(
        "<h2>How to check this</h2>\n<p>The server signed the text below. Nobody can change it, nor this page's claims, without \
         breaking the signature. Save {}, then run:</p>\n<pre>openssl pkeyutl -verify -pubin -inkey key.pem -rawin -in \
         statement.txt -sigfile signature.bin</pre>\n<p>It answers <em>Signature Verified Successfully</em>. Compare the \
         table above with statement.txt. Then ask whoever runs the server whether this is its key: <code>{}</code></p>\n\
         <p>The signature shows what this server says. It does not show when it said so.</p>\n<pre>{}</pre>\n",
        files.join(", "),
        html(&key.line()),
        html(signed),
    ))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_evidence::SigningKey;

    #[test]
    fn the_page_shows_the_signed_statement_with_html_escaped() {
        let key = SigningKey::new("mail.example/trace", &[8; 32]).unwrap();
        let text = "sealane-delivery/v1\nserver: mail.example\nfrom: <ann@a.example>\nto: bob@b.example\n\
                    state: delivered\nreply: 250 <script>alert(1)</script>\n\
                    attempt-reply: no STARTTLS\n";
        let keys = Keys::from(key.public().clone());
        let shown = page(&note::sign(text, &key), &keys).unwrap();
        for expected in [
            "<th>From</th><td>&lt;ann@a.example&gt;</td>",
            "<th>To</th><td>bob@b.example</td>",
            "<th>Outcome</th><td>delivered</td>",
            "250 &lt;script&gt;",
            "reason</th><td>no STARTTLS</td>",
            &BASE64.encode(text.as_bytes()),
        ] {
            assert!(shown.contains(expected), "{expected} in {shown}");
        }
        assert!(!shown.contains("<script"), "{shown}");
        let other = SigningKey::new("mail.example/trace", &[9; 32]).unwrap();
        assert!(page(&note::sign(text, &other), &keys).is_none());
    }
}
