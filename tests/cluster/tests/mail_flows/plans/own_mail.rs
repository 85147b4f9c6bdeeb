//! Bounces, copies and receipts go through aliases, a real directory and the routes of Flow rules.
use super::*;
use sealane_test_kit::slapd::Slapd;
use sealane_tests::sink::{Sink, SinkConfig};

const ANN: &str = "ann@clinic.example";
const BOB: &str = "bob@clinic.example";
/// A group whose members are ann and bob.
const GROUP: &str = "all@clinic.example";
const ENTRY: &str = "dn: cn=all,dc=clinic,dc=example
objectClass: groupOfNames
objectClass: inetLocalMailRecipient
cn: all
mailLocalAddress: all@clinic.example
member: uid=ann,dc=clinic,dc=example
member: uid=bob,dc=clinic,dc=example
";

/// A cluster for clinic.example, whose user ann has moved to another server.
struct Clinic {
    site: Site,
    slapd: Slapd,
    moved: Sink,
}

impl Clinic {
    async fn start(documents: &str) -> Result<Self> {
        let site = Site::start().await?;
        let slapd = Slapd::start(ENTRY);
        let folder = site.folder.join("moved");
        let moved = Sink::start(SinkConfig::at("127.0.0.1:0".parse()?, folder)).await?;
        let domain = "kind: Domain\nname: clinic.example\nrecipients: { directory: corp }\n\
                      aliases: { desk: [all@clinic.example] }";
        let route =
            format!("kind: Flow\nname: moved\nrules: [{{ name: ann, to: {ANN}, route: '{}' }}]", moved.address());
        let directory = slapd.document("schema: openldap");
        site.apply(&[&directory, domain, &route, documents]).await?;
        Ok(Self { site, slapd, moved })
    }

    /// Waits for the queue to drain, and returns who has mail with this text at the old server and
    /// at the new one.
    async fn readers(&self, text: &str) -> Result<[Vec<String>; 2]> {
        self.site.cluster.drained(TIMEOUT).await?;
        let at = |sink: &Sink| {
            let mut all = Vec::new();
            for mail in sink.store().list()? {
                if String::from_utf8(mail.bytes()?)?.contains(text) {
                    all.extend(mail.envelope.recipients);
                }
            }
            all.sort();
            anyhow::Ok(all)
        };
        Ok([at(&self.site.cluster.sink)?, at(&self.moved)?])
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bounces_and_receipts_reach_a_sender_behind_a_directory_by_its_route() -> Result<()> {
    let partner = "kind: Domain\nname: b.example\ncertified: accept\n---\n\
                   kind: DkimKey\nname: b.example\nkeys: [{ selector: s1 }]\n---\n\
                   kind: Flow\nname: certified\nrules: [{ name: bob, to: bob@b.example, certified: true }]";
    let clinic = Clinic::start(partner).await?;
    let site = &clinic.site;
    site.cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "gone@".into(),
        act: Action::Reply("550 5.1.1 gone".into()),
        times: None,
    });
    for (sender, at_old_server) in [(ANN, &[][..]), ("Ann.Smith@clinic.example", &[]), ("desk@clinic.example", &[BOB])]
    {
        let id = site.send(sender, &["<gone@c.example>"], "x@c.example").await?;
        let found = clinic.readers(&id).await?;
        ensure!(found == [at_old_server, &[ANN]], "{sender}: {found:?}");
    }
    site.send("desk@clinic.example", &["<bob@b.example>"], "bob@b.example").await?;
    let found = clinic.readers("\r\nSubject: Receipt: ").await?;
    ensure!(found == [[BOB], [ANN]], "{found:?}");
    clinic.site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_for_a_group_waits_for_its_directory_and_its_message_does_not() -> Result<()> {
    let archive = format!("kind: Flow\nname: copy\nrules: [{{ name: all, listener: submission, copyTo: {GROUP} }}]");
    let mut clinic = Clinic::start(&archive).await?;
    clinic.slapd.stop();
    let id = clinic.site.send(SENDER, &["<kim@c.example>"], "kim@c.example").await?;
    let copy = clinic.site.waits(&id, "directory does not answer").await?;
    ensure!(copy["mailbox"] == GROUP, "{copy}");
    clinic.site.waits(&id, "delivered").await?;

    clinic.slapd.restart();
    let found = clinic.readers(&id).await?;
    ensure!(found == [&[BOB, "kim@c.example"][..], &[ANN]], "{found:?}");
    clinic.site.cluster.pass()
}
