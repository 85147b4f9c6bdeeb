//! Gives a cluster the keys of an encryption gateway: those of its users, and a learnt certificate for each recipient.

use std::fmt::Write;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use rcgen::{BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use sealane_client::{LearntKeyClient, Members, mtls};
use sealane_runtime::identity::Identity;
use sealane_tests::tools;
use sealane_wire::v1::LearntKey;

use crate::dkim::DOMAIN;
use crate::run::Testbed;

const CONCURRENT_CALLS: usize = 200;

/// A CA whose certificates all have the same key, of type P-256.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    key: KeyPair,
}

impl Authority {
    fn new() -> Result<Self> {
        let mut root = CertificateParams::default();
        root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        root.distinguished_name.push(DnType::CommonName, "root");
        Ok(Self { issuer: CertifiedIssuer::self_signed(root, KeyPair::generate()?)?, key: KeyPair::generate()? })
    }

    fn issue(&self, address: &str, serial: usize) -> Result<Certificate> {
        let mut parameters = CertificateParams::default();
        parameters.subject_alt_names = vec![SanType::Rfc822Name(address.try_into()?)];
        parameters.serial_number = Some((serial as u64 + 1).into());
        Ok(parameters.signed_by(&self.key, &self.issuer)?)
    }
}

/// Adds this many `users`, among them the sender, and this many `learnt` certificates, which begin with those of the
/// recipients of scattered mail. Prints how long `sealane keys add` takes for the last user.
pub(crate) async fn install(bed: &Testbed, users: usize, learnt: usize) -> Result<()> {
    let authority = Authority::new()?;
    let layout = &bed.cluster.layout;
    let root = authority.issuer.pem();
    let key = authority.key.serialize_pem();
    let mut policy = format!(
        "kind: Protection\nname: {DOMAIN}\n\
         encrypt: {{ require: '*', lookUp: false, learn: {{ rootsPem: {root:?} }} }}\n"
    );
    for n in 1..users {
        let address = format!("u{n}@{DOMAIN}");
        let certificate = authority.issue(&address, n)?.pem();
        writeln!(
            policy,
            "---\nkind: UserKey\nname: {address}\nsmime: {{ certificate: {certificate:?}, key: {key:?} }}"
        )?;
    }
    bed.cluster.apply_policy_and_wait(&policy).await?;

    let read = std::fs::read_to_string;
    let relay = &layout.relays[0].name;
    let identity =
        Identity::from_pem(&read(layout.certificate(relay))?, &read(layout.key(relay))?, &read(layout.ca())?)?;
    let addresses = layout.control_addresses().split(',').map(str::to_owned).collect();
    let table = LearntKeyClient::new(Members::new(addresses, mtls(identity)));
    let learn = async |n| {
        let address = format!("m{n}@d{n}.example");
        let chain = vec![authority.issue(&address, users + n)?.der().to_vec().into()];
        let entry =
            LearntKey { domain: DOMAIN.to_owned(), address, chain, not_after_ms: u64::MAX, ..Default::default() };
        ensure!(matches!(table.learn(&entry).await?, sealane_client::Offer::Stored), "{} is not learnt", entry.address);
        Ok(())
    };
    stream::iter(0..learnt).map(learn).buffer_unordered(CONCURRENT_CALLS).try_collect::<()>().await?;

    let [pem, file, password] = ["user.pem", "user.p12", "password"].map(|name| layout.root.join(name));
    std::fs::write(&pem, authority.issue(&format!("bench@{DOMAIN}"), 0)?.pem() + &key)?;
    std::fs::write(&password, "bench\n")?;
    tools::run(
        Command::new("openssl")
            .args(["pkcs12", "-export", "-passout", "pass:bench", "-in"])
            .arg(pem)
            .arg("-out")
            .arg(&file),
    )?;
    let began = Instant::now();
    tools::run(layout.admin().args(["keys", "add", "--password-file"]).args([password, file]))?;
    eprintln!("   keys add: {:.2} s", began.elapsed().as_secs_f64());
    bed.cluster.apply_policy_and_wait("kind: Destination\nname: unused.example\n").await
}
