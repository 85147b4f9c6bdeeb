//! Pick-up, with curl in the place of the recipient's browser.
mod states;

use super::*;
use mail_parser::MessageParser;
use serde_json::Value;
use tokio::task::block_in_place;

pub(crate) const SENDER: &str = "alice@served.example";

/// Returns the subject and the plain text of each mail that has arrived for `to`.
pub(crate) fn mails(cluster: &Cluster, to: &str) -> Result<Vec<(String, String)>> {
    let all = cluster.sink.store().list()?.into_iter();
    let read = |mail: Received| -> Result<(String, String)> {
        let bytes = mail.bytes()?;
        let parsed = MessageParser::default().parse(&bytes).context("no mail")?;
        let text = parsed.body_text(0).unwrap_or_default().into_owned();
        Ok((parsed.subject().unwrap_or_default().to_owned(), text))
    };
    all.filter(|mail| mail.envelope.recipients == [to]).map(read).collect()
}

/// Waits for a mail to `to` that has a word for which `wanted` is true, and returns that word.
async fn word_in_mail(cluster: &Cluster, to: &str, wanted: fn(&str) -> bool) -> Result<String> {
    wait::until(&format!("a mail to {to}"), TIMEOUT, || async {
        let all = mails(cluster, to)?;
        let mut words = all.iter().flat_map(|(_, text)| text.split_whitespace());
        let found = words.find(|word| wanted(word)).map(str::to_owned);
        found.context("not there")
    })
    .await
}

/// Waits for a mail to `to` whose subject begins with `subject`, and whose text has `words`.
pub(crate) async fn gets(cluster: &Cluster, to: &str, subject: &str, words: &str) -> Result<()> {
    wait::until(&format!("{subject:?} with {words:?}"), TIMEOUT, || async {
        let all = mails(cluster, to)?;
        let is_wanted = |(s, text): &(String, String)| s.starts_with(subject) && text.contains(words);
        ensure!(all.iter().any(is_wanted), "{all:#?}");
        Ok(())
    })
    .await
}

/// The recipient of a link.
pub(crate) struct Visitor {
    pub(crate) mailbox: &'static str,
    /// The path of the link.
    path: String,
    cookies: tempfile::NamedTempFile,
}

impl Visitor {
    /// Waits for the link.
    pub(crate) async fn new(cluster: &Cluster, mailbox: &'static str) -> Result<Self> {
        let url = word_in_mail(cluster, mailbox, |word| word.contains("/pickup/")).await?;
        let base = cluster.layout.pickup_url().context("no pick-up")?;
        Ok(Self {
            mailbox,
            path: url.strip_prefix(&base).context("another host")?.to_owned(),
            cookies: tempfile::NamedTempFile::new()?,
        })
    }

    /// Returns a curl command for the link followed by `suffix`, at the relay with this index. It
    /// follows redirects, and prints the header and the body of each response.
    fn curl(&self, cluster: &Cluster, relay: usize, suffix: &str) -> Result<Command> {
        let address = cluster.layout.relays[relay].https.context("no HTTPS port")?;
        let mut curl = Command::new("curl");
        curl.args(["-sSiL", "--noproxy", "*", "--max-time", "50", "--cacert"]);
        curl.arg(cluster.layout.ca());
        curl.arg("-b").arg(self.cookies.path());
        curl.arg("-c").arg(self.cookies.path());
        curl.arg(format!("https://{address}{}{suffix}", self.path));
        Ok(curl)
    }

    pub(crate) fn get(&self, cluster: &Cluster, suffix: &str) -> Result<String> {
        output(&mut self.curl(cluster, 0, suffix)?)
    }

    pub(crate) fn post(&self, cluster: &Cluster, relay: usize, form: &str) -> Result<String> {
        output(self.curl(cluster, relay, "")?.args(["-d", form]))
    }

    /// Waits until the page has these words.
    pub(crate) async fn sees(&self, cluster: &Cluster, words: &str) -> Result<()> {
        wait::until(words, TIMEOUT, || async { expect(&self.get(cluster, "")?, words) }).await
    }

    /// Presses the button for `action` with a code, and returns the next page.
    pub(crate) fn press(&self, cluster: &Cluster, action: &str, code: &str) -> Result<String> {
        self.post(cluster, 0, &format!("action={action}&code={code}"))
    }

    /// Asks for a code, and waits for it.
    pub(crate) async fn code(&self, cluster: &Cluster) -> Result<String> {
        expect(&self.post(cluster, 0, "action=code")?, "Your code is on its way")?;
        let is_code = |word: &str| word.len() == 8 && word.bytes().all(|b| b.is_ascii_digit());
        word_in_mail(cluster, self.mailbox, is_code).await
    }
}

fn output(command: &mut Command) -> Result<String> {
    let output = block_in_place(|| tools::run(command))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the proof page of a message.
pub(crate) fn proof(cluster: &Cluster, id: &str) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let mut write = cluster.layout.admin();
    let file = folder.path().join("proof.html");
    output(write.args(["message", "proof", id, "--to"]).arg(&file))?;
    Ok(std::fs::read_to_string(file)?)
}

pub(crate) fn expect(text: &str, wanted: &str) -> Result<()> {
    ensure!(text.contains(wanted), "no {wanted:?} in {text}");
    Ok(())
}

/// Submits a message. `rest` is its further header fields and its body.
pub(crate) async fn submit(cluster: &Cluster, to: &[&str], rest: &str) -> Result<String> {
    let token = load::token();
    let content = format!(
        "{}From: {SENDER}\r\nTo: {}\r\nSubject: Contract\r\nX-Ledger: {token}\r\n{rest}",
        complete(&token),
        to.join(", ")
    );
    let to: Vec<String> = to.iter().map(|to| (*to).to_owned()).collect();
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let reply = client.transaction(SENDER, &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    Ok(token)
}

/// Checks that no log and no answer to a viewer's question shows the link or the code.
async fn nothing_shows(cluster: &Cluster, visitor: &Visitor, code: &str) -> Result<()> {
    let mut texts: Vec<String> = cluster.layout.names().iter().map(|n| cluster.log(n)).collect();
    for command in [["certified", "list"], ["queue", "list"]] {
        texts.push(cluster.admin_json(&command).await?.to_string());
    }
    // The end of the link is its secret.
    let secret = &visitor.path[visitor.path.len() - 24..];
    for text in texts {
        let mut words = text.split(|c: char| !c.is_ascii_alphanumeric());
        ensure!(!text.contains(secret) && !words.any(|word| word == code), "{text}");
    }
    Ok(())
}

/// Checks that `message forget` removes the offer and the link of a visitor who has answered, and
/// leaves those of the recipients `answered` and `open`.
async fn is_forgotten(cluster: &Cluster, who: &Visitor, answered: &str, open: &str) -> Result<()> {
    let forget = ["message", "forget", "--address", who.mailbox];
    let dry_run = ["message", "forget", "--dry-run", "--address", who.mailbox];
    wait::until("the end of the certified message", TIMEOUT, || async {
        let found = cluster.admin_json(&dry_run).await?;
        ensure!(found["letters"] == 2 && found["queued"] == 0, "{found}");
        Ok(())
    })
    .await?;
    let done = cluster.admin_json(&forget).await?;
    ensure!(done["letters"] == 2 && done["openLetters"] == 0, "{done}");
    let forget_open = ["message", "forget", "--address", open];
    let done = cluster.admin_json(&forget_open).await?;
    ensure!(done["letters"] == 0 && done["openLetters"] == 1, "{done}");
    wait::until("the list without the forgotten", TIMEOUT, || async {
        let list = cluster.admin_json(&["certified", "list"]).await?;
        let is_listed = [who.mailbox, answered, open].map(|to| list.to_string().contains(to));
        ensure!(is_listed == [false, true, true], "{list}");
        expect(&who.get(cluster, "")?, "HTTP/1.1 404")
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_on_the_page_gives_one_outcome_although_the_leader_dies() -> Result<()> {
    let mut cluster = Cluster::builder().pickup().delays("[1s]").start().await?;
    let to_bob = "bob@b.example";
    let to_carol = "carol@c.example";
    let to_dan = "dan@d.example";
    let request = "Certified-Delivery: request\r\n\r\nI agree.\r\n";
    let token = submit(&cluster, &[to_bob, to_carol], request).await?;
    submit(&cluster, &[to_dan], &request.replace("request", "signature")).await?;
    let bob = Visitor::new(&cluster, to_bob).await?;
    let carol = Visitor::new(&cluster, to_carol).await?;

    // A scanner follows the link, also with the query of a form.
    let page = bob.get(&cluster, "?action=code")?;
    for wanted in [SENDER, "Send me a code", "default-src 'none'", "cache-control: no-store"] {
        expect(&page, wanted)?;
    }
    expect(&output(bob.curl(&cluster, 1, "")?.arg("-I"))?, "HTTP/1.1 200")?;
    expect(&bob.get(&cluster, "")?, "Send me a code")?;
    expect(&bob.get(&cluster, "a")?, "HTTP/1.1 404")?;

    let code = carol.code(&cluster).await?;
    let form = format!("action=refuse&code={code}");
    expect(&carol.post(&cluster, 1, &form)?, "The message is refused")?;
    let form = format!("action=accept&code={code}");
    expect(&carol.post(&cluster, 0, &form)?, "The message is refused")?;

    // Bob presses twice, at different relays, and the leader dies before it can answer.
    let code = bob.code(&cluster).await?;
    nothing_shows(&cluster, &bob, &code).await?;
    let (leader, _) = cluster.leader_and_follower(0).await?;
    cluster.signal(&leader, nix::sys::signal::Signal::SIGSTOP)?;
    let mut presses = Vec::new();
    for relay in 0..2 {
        let mut curl = bob.curl(&cluster, relay, "")?;
        curl.args(["-d", &format!("action=accept&code={code}")]);
        presses.push(curl.stdout(Stdio::piped()).spawn()?);
    }
    // The style sheet needs no leader. Fetching it gives the presses time to reach the relays.
    expect(&output(bob.curl(&cluster, 0, "/../../pickup.css")?.arg("-I"))?, "text/css")?;
    cluster.kill(&leader)?;
    for press in presses {
        let page = block_in_place(|| press.wait_with_output())?.stdout;
        expect(&String::from_utf8_lossy(&page), "The message is accepted")?;
    }
    // The bounce for Carol quotes the token too, and may arrive first.
    let letter = wait::until("Bob's letter", TIMEOUT, || async {
        let found = cluster.sink.store().list()?.into_iter().find(|mail| {
            let found = mail.bytes().ok().and_then(|bytes| ledger::token(&bytes));
            mail.envelope.recipients == [to_bob] && found.as_ref() == Some(&token)
        });
        found.context("not there")
    })
    .await?;
    cluster.start(&leader)?;

    word_in_mail(&cluster, to_dan, |word| word == "ACCEPT").await?;
    let offers = mails(&cluster, to_dan)?;
    ensure!(offers.iter().all(|(_, text)| !text.contains("/pickup/")), "{offers:?}");
    word_in_mail(&cluster, SENDER, |word| word.contains("carol@c.example")).await?;
    word_in_mail(&cluster, SENDER, |word| word == "--assurance").await?;

    let list = cluster.admin_json(&["certified", "list"]).await?;
    let delivery =
        list["deliveries"].as_array().context("no list")?.iter().find(|d| d["to"] == to_bob).context("no delivery")?;
    ensure!(delivery["log"].as_array().map(Vec::len) == Some(3), "{delivery}");
    let folder = tempfile::tempdir()?;
    let receipt = folder.path().join("receipt.json");
    let tx = delivery["tx"].as_str();
    let mut evidence = cluster.layout.admin();
    output(evidence.args(["certified", "evidence", tx.context("tx")?, "--to"]).arg(&receipt))?;
    let message = folder.path().join("letter.eml");
    std::fs::write(&message, letter.bytes()?)?;
    for (assurance, status) in [("mailbox", 0), ("domain", 3), ("person", 3)] {
        let mut verify = cluster.layout.admin();
        verify.args(["certified", "verify", "-o", "json", "--assurance", assurance, "--message"]);
        let verified = verify.arg(&message).arg(&receipt).output()?;
        let found: Value = serde_json::from_slice(&verified.stdout)?;
        ensure!(verified.status.code() == Some(status), "{found}");
        ensure!(found["assurance"] == "mailbox" && found["messageMatches"] == true, "{found}");
    }
    let reports = mails(&cluster, SENDER)?;
    let receipts = reports.iter().filter(|(subject, _)| subject.starts_with("Receipt: "));
    ensure!(receipts.count() == 1, "{reports:?}");
    is_forgotten(&cluster, &carol, to_bob, to_dan).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_without_a_key_is_read_on_the_page_or_bounces() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).pickup().start().await?;
    let sink = cluster.sink.address();
    let short_lived = sealane_tests::policy::elsewhere("b.example", sink, "[1s]");
    let policy = format!(
        "kind: Protection\nname: {SERVED}\n\
         encrypt: {{ require: '@b.example', lookUp: false, otherwise: pickup }}\n{}",
        short_lived.replace("lifetime: 5d, tlsLifetime: 24h", "lifetime: 24s, tlsLifetime: 24s")
    );
    let file = cluster.layout.root.join("pickup.yaml");
    std::fs::write(&file, policy)?;
    output(cluster.layout.admin().args(["policy", "apply", "--wait", "-f"]).arg(&file))?;
    let to_bob = "bob@b.example";
    let to_eve = "eve@b.example";
    let to_carol = "carol@c.example";
    let content = "Content-Type: multipart/mixed; boundary=b\r\n\r\n\
        --b\r\nContent-Type: text/html\r\n\r\n<p>The <em>diagnosis</em></p>\r\n\
        --b\r\nContent-Type: text/html; name=\"../a.html\"\r\n\r\n<p>file</p>\r\n--b--\r\n";
    let token = submit(&cluster, &[to_bob, to_eve, to_carol], content).await?;
    ensure!(arrived(&cluster, &token).await?.envelope.recipients == [to_carol]);

    let bob = Visitor::new(&cluster, to_bob).await?;
    let code = bob.code(&cluster).await?;
    ensure!(!bob.get(&cluster, "/files/message")?.contains("diagnosis"));
    let page = bob.post(&cluster, 1, &format!("action=open&code={code}"))?;
    expect(&page, "/body")?;
    expect(&bob.get(&cluster, "/body")?, "The <em>diagnosis</em>")?;
    let file = bob.get(&cluster, "/files/0")?;
    for wanted in ["attachment; filename=\"a.html\"", "application/octet-stream", "<p>file</p>"] {
        expect(&file, wanted)?;
    }
    nothing_shows(&cluster, &bob, &code).await?;

    // Without the rule, mail that waits for pick-up must still not leave in the clear.
    let document = format!("Protection/{SERVED}");
    output(cluster.layout.admin().args(["policy", "apply", "--remove", &document]))?;

    // The tries are counted for the cluster, and not for each relay.
    let eve = Visitor::new(&cluster, to_eve).await?;
    let code = eve.code(&cluster).await?;
    let wrong = if code == "00000000" { "11111111" } else { "00000000" };
    for n in 0..10 {
        let page = eve.post(&cluster, n % 2, &format!("action=open&code={wrong}"))?;
        expect(&page, if n < 5 { "The code is wrong" } else { "no longer valid" })?;
    }
    expect(&eve.post(&cluster, 0, &format!("action=open&code={code}"))?, "no longer valid")?;

    cluster.drained(TIMEOUT).await?;
    let reports = mails(&cluster, SENDER)?;
    ensure!(matches!(&reports[..], [(_, text)] if text.contains(to_eve) && !text.contains(to_bob)), "{reports:?}");
    for to in [to_bob, to_eve] {
        let all = mails(&cluster, to)?;
        ensure!(all.len() == 2 && all.iter().all(|(subject, _)| subject != "Contract"), "{all:?}");
    }
    expect(&bob.get(&cluster, "")?, "HTTP/1.1 410")?;
    cluster.pass()
}
