//! The states of a letter, as its recipient's page, its sender's mail and its proof show them.
use super::*;
use crate::mail_flows::certified::{
    dead_ends::dsn,
    people::{mail, send},
};
use sealane_tests::{clocks, policy};

const TEXT: &str = "Take one in the morning.";
const CERTIFIED: &str = "Certified-Delivery: request\r\n";
const DEFERRAL: &str = "450 4.2.0 not now";
const REFUSAL: &str = "550 5.2.2 mailbox full";
const NOT_DELIVERED: &str = "Certified message accepted, but not delivered";

/// Starts a cluster whose letters have 42 minutes, which delays can extend to 49. Mail for
/// keyless.example is picked up.
async fn start() -> Result<Cluster> {
    let builder = Cluster::builder().control_planes(1).relays(1).pickup();
    let cluster = builder.settings(|s| s.clocks = true).start().await?;
    let demo = policy::demo(cluster.sink.address(), "[1s]");
    let demo = demo.replace("lifetime: 5d, tlsLifetime: 24h", "lifetime: 56m");
    let documents = format!(
        "{demo}\n---\nkind: Protection\nname: {SERVED}\n\
         encrypt: {{ require: '@keyless.example', lookUp: false, otherwise: pickup }}\n"
    );
    cluster.apply_policy_and_wait(&documents).await?;
    Ok(cluster)
}

/// Sets all clocks ahead. A jump of less than an hour needs no confirmation.
fn skip_to(cluster: &Cluster, minutes: i64) -> Result<()> {
    let mut names = cluster.layout.names().into_iter();
    names.try_for_each(|name| clocks::set(&cluster.layout.clock(&name), minutes * 60))
}

/// Lets the next hop give this reply to all further mail for `to`.
fn reply_for(cluster: &Cluster, to: &str, reply: &str) {
    cluster.sink.script().add_standing(rule(to, reply));
}

fn rule(to: &str, reply: &str) -> Rule {
    Rule { stage: Stage::Rcpt, containing: to.to_owned(), act: Action::Reply(reply.to_owned()), times: None }
}

/// A message to one recipient.
struct Letter<'a> {
    cluster: &'a Cluster,
    to: &'static str,
    id: String,
}

impl<'a> Letter<'a> {
    async fn send(cluster: &'a Cluster, to: &'static str, fields: &str) -> Result<Self> {
        let content = format!("From: {SENDER}\r\nTo: {to}\r\nSubject: Dose\r\n{fields}\r\n{TEXT}\r\n");
        let target = cluster.targets(ListenerKind::Submission)[0];
        let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
        let reply = client.transaction(SENDER, &[to.to_owned()], content.as_bytes()).await?;
        ensure!(reply.code == 250, "{reply}");
        client.quit().await;
        let reply = reply.to_string();
        let id = reply.split_whitespace().last().context("an id")?.to_owned();
        Ok(Self { cluster, to, id })
    }

    /// Follows the link, and gets a code.
    async fn visit(&self) -> Result<(Visitor, String)> {
        let visitor = Visitor::new(self.cluster, self.to).await?;
        let code = visitor.code(self.cluster).await?;
        Ok((visitor, code))
    }

    /// Accepts the letter, for which the next hop then gives `reply`.
    async fn accept_before(&self, reply: &str) -> Result<(Visitor, String)> {
        let (visitor, code) = self.visit().await?;
        reply_for(self.cluster, self.to, reply);
        visitor.press(self.cluster, "accept", &code)?;
        gets(self.cluster, SENDER, "Receipt: ", self.to).await?;
        Ok((visitor, code))
    }

    async fn queue(&self, command: &[&str]) -> Result<Value> {
        let arguments = [&["queue"], command, &[self.id.as_str()]].concat();
        self.cluster.admin_json(&arguments).await
    }

    /// Waits until the proof has these words.
    async fn proves(&self, words: &str) -> Result<()> {
        wait::until(&format!("the proof for {}", self.to), TIMEOUT, || async {
            expect(&proof(self.cluster, &self.id)?, words)
        })
        .await
    }

    /// Waits for the bounce with this subject, and for the proof with this title.
    async fn ends(&self, subject: &str, title: &str) -> Result<()> {
        gets(self.cluster, SENDER, subject, self.to).await?;
        self.proves(&format!(">Proof of {title}</h1>")).await
    }

    /// Returns the number of receipts and bounces for the letter.
    fn reports(&self) -> Result<usize> {
        let all = mails(self.cluster, SENDER)?;
        Ok(all.iter().filter(|(_, text)| text.contains(self.to)).count())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_time_to_answer_runs_only_while_the_recipient_can_answer() -> Result<()> {
    let cluster = start().await?;
    reply_for(&cluster, "never@", DEFERRAL);
    cluster.sink.script().add(rule("late@", DEFERRAL));
    let never = Letter::send(&cluster, "never@a.example", CERTIFIED).await?;
    let late = Letter::send(&cluster, "late@b.example", CERTIFIED).await?;
    let silent = Letter::send(&cluster, "silent@c.example", CERTIFIED).await?;
    let codeless = Letter::send(&cluster, "codeless@d.example", CERTIFIED).await?;
    let visitor = Visitor::new(&cluster, codeless.to).await?;
    reply_for(&cluster, codeless.to, REFUSAL);
    visitor.post(&cluster, 0, "action=code")?;
    visitor.sees(&cluster, "code could not be delivered").await?;
    silent.proves("offer delivered</td>").await?;
    never.proves("offer deferred</td>").await?;

    skip_to(&cluster, 43)?;
    cluster.sink.script().clear();
    silent.ends("Certified message not accepted in time", "certified mail: not answered").await?;
    let (visitor, code) = late.visit().await?;
    visitor.press(&cluster, "accept", &code)?;
    late.proves(">Proof of certified delivery</h1>").await?;

    skip_to(&cluster, 50)?;
    for letter in [&never, &codeless] {
        letter.ends("Certified message could not be offered", "certified mail: could not be offered").await?;
    }
    codeless.proves("code mail bounced</td>").await?;

    // The offer expires too, which is no news to the sender.
    skip_to(&cluster, 57)?;
    cluster.drained(TIMEOUT).await?;
    ensure!(never.reports()? == 1, "{:#?}", mails(&cluster, SENDER)?);
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_accepted_letter_that_the_provider_does_not_take_is_read_at_its_link() -> Result<()> {
    let cluster = start().await?;
    let read = Letter::send(&cluster, "reader@a.example", CERTIFIED).await?;
    let unread = Letter::send(&cluster, "absent@b.example", CERTIFIED).await?;
    let deferred = Letter::send(&cluster, "slow@c.example", CERTIFIED).await?;
    let keyless = Letter::send(&cluster, "kim@keyless.example", CERTIFIED).await?;
    let (kim, code) = keyless.accept_before(REFUSAL).await?;
    kim.sees(&cluster, "Read your message here").await?;
    expect(&kim.press(&cluster, "open", &code)?, TEXT)?;
    let (waiting, _) = deferred.accept_before(DEFERRAL).await?;
    unread.accept_before(REFUSAL).await?;
    let (reader, code) = read.accept_before(REFUSAL).await?;

    // The provider refuses the notice as well, so the recipient has only the old link and code.
    unread.proves("notice bounced</td>").await?;
    read.proves("notice bounced</td>").await?;
    reader.sees(&cluster, "Available until").await?;
    ensure!(!reader.get(&cluster, "/files/message")?.contains(TEXT));
    expect(&reader.press(&cluster, "open", &code)?, TEXT)?;
    waiting.sees(&cluster, "The message is accepted").await?;

    skip_to(&cluster, 43)?;
    waiting.sees(&cluster, "Read your message here").await?;

    skip_to(&cluster, 50)?;
    unread.ends(NOT_DELIVERED, "certified mail: accepted, not delivered").await?;
    read.proves(">Proof of certified delivery</h1>").await?;
    reader.sees(&cluster, "no longer available").await?;
    ensure!(read.reports()? == 1, "{:#?}", mails(&cluster, SENDER)?);
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawal_a_hold_and_a_bounced_notice_are_reported_as_such() -> Result<()> {
    let cluster = start().await?;
    reply_for(&cluster, "nobody@", "550 5.1.1 no such user");
    let bounced = Letter::send(&cluster, "nobody@keyless.example", "").await?;
    let opened = Letter::send(&cluster, "wrong@keyless.example", "").await?;
    let early = Letter::send(&cluster, "early@a.example", CERTIFIED).await?;
    let held = Letter::send(&cluster, "held@b.example", CERTIFIED).await?;

    let (patient, code) = held.visit().await?;
    held.queue(&["hold", "--reason", "review"]).await?;
    expect(&patient.press(&cluster, "accept", &code)?, "is waiting")?;

    let (visitor, code) = early.visit().await?;
    early.queue(&["return"]).await?;
    expect(&visitor.press(&cluster, "accept", &code)?, "withdrawn")?;
    early.ends("Certified message withdrawn", "certified mail: withdrawn").await?;

    let (visitor, code) = opened.visit().await?;
    expect(&visitor.press(&cluster, "open", &code)?, TEXT)?;
    opened.queue(&["return"]).await?;
    expect(&visitor.get(&cluster, "/files/message")?, "withdrawn")?;
    opened.ends("Protected message opened before it was returned", "pick-up: opened, then withdrawn").await?;
    bounced.ends("Protected message could not be offered", "pick-up: could not be offered").await?;

    // A later DSN counts only with the token of the notice.
    let returned = Letter::send(&cluster, "gone@keyless.example", "").await?;
    let notice = mail(&cluster, returned.to, "Pickup-Notice-Token: ").await?;
    returned.proves("notice delivered</td>").await?;
    let forged = notice.replace("rec=", &format!("rec={}; x=", "0".repeat(64)));
    send(&cluster, "", SENDER, &dsn(&forged, returned.to, "Forged")?).await?;
    ensure!(!proof(&cluster, &returned.id)?.contains("notice bounced"));
    send(&cluster, "", SENDER, &dsn(&notice, returned.to, "Real")?).await?;
    returned.ends("Protected message could not be offered", "pick-up: could not be offered").await?;

    held.proves(">Proof of submission: not delivered yet</h1>").await?;
    ensure!(held.reports()? == 0, "a receipt before the release");
    held.queue(&["release"]).await?;
    gets(&cluster, held.to, "Dose", TEXT).await?;
    cluster.drained(TIMEOUT).await?;
    for letter in [&bounced, &opened, &early, &held] {
        ensure!(letter.reports()? == 1, "{:#?}", mails(&cluster, SENDER)?);
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acceptance_does_not_keep_a_letter_open_for_its_other_recipients() -> Result<()> {
    let cluster = start().await?;
    let [first, wrong] = ["first@a.example", "wrong@b.example"];
    reply_for(&cluster, wrong, DEFERRAL);
    submit(&cluster, &[first, wrong], &format!("{CERTIFIED}\r\n{TEXT}\r\n")).await?;
    Visitor::new(&cluster, first).await?;
    let list = cluster.admin_json(&["certified", "list"]).await?;
    let tx = list["deliveries"][0]["tx"].as_str().context("tx")?;
    let letter = Letter { cluster: &cluster, to: first, id: tx.split_once('-').context("an id")?.0.to_owned() };
    let (visitor, code) = letter.accept_before(REFUSAL).await?;
    letter.proves("offer deferred</td>").await?;

    let mut command = cluster.layout.admin();
    let returned = block_in_place(|| command.args(["queue", "return", &letter.id]).output())?;
    ensure!(returned.status.code() == Some(1), "{returned:?}");
    let audit = cluster.admin_json(&["audit"]).await?.to_string();
    expect(&audit, &format!("some recipients of {}", letter.id))?;

    // A hold of the domain blocks the page of the accepted letter.
    visitor.sees(&cluster, "Available until").await?;
    let hold = ["queue", "hold", "--destination", "a.example", "--new", "--reason", "review"];
    cluster.admin_json(&hold).await?;
    letter.proves(": held").await?;
    ensure!(!visitor.press(&cluster, "open", &code)?.contains(TEXT));
    cluster.admin_json(&["queue", "release", "--all"]).await?;
    letter.proves(": released").await?;
    expect(&visitor.press(&cluster, "open", &code)?, TEXT)?;

    gets(&cluster, SENDER, "Certified message withdrawn", wrong).await?;
    wait::until("the end of the deferred offer", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?;
        ensure!(list["totalWaiting"] == 1, "{list}");
        Ok(())
    })
    .await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_brake_blocks_the_page_of_a_letter_that_was_offered_before() -> Result<()> {
    let cluster = start().await?;
    let submitter = format!(
        "kind: Submitter\nname: {SUBMITTER}\npassword: {PASSWORD}\nsenders: '*'\nbrake: {{ recipients: 1/1d }}\n"
    );
    cluster.apply_policy_and_wait(&submitter).await?;
    let letter = Letter::send(&cluster, "kim@keyless.example", "").await?;
    let (visitor, code) = letter.visit().await?;
    expect(&visitor.press(&cluster, "open", &code)?, TEXT)?;

    Letter::send(&cluster, "lee@keyless.example", "").await?;
    wait::until("the brake", TIMEOUT, || async {
        ensure!(!visitor.press(&cluster, "open", &code)?.contains(TEXT));
        Ok(())
    })
    .await?;

    cluster.admin_json(&["queue", "release", "--brake", SUBMITTER]).await?;
    expect(&visitor.press(&cluster, "open", &code)?, TEXT)?;
    Visitor::new(&cluster, "lee@keyless.example").await?;
    cluster.pass()
}
