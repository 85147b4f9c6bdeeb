//! Signs answers to certified-delivery offers, for recipients whose mail client cannot sign.
use crate::{Connection, input, output::now_ms};
use anyhow::{Context, bail};
use clap::Args;
use sealane_content::{MAX_MESSAGE_BYTES, Signed, SignerRule, SigningKey, Trust, check, sign};
use sealane_evidence::{
    certified::{OFFER_ID_PREFIX, Offer, read_offer},
    hex,
};
use std::{io::Write, path::PathBuf};

#[derive(Args, Debug)]
pub(crate) struct AnswerArgs {
    /// The mail that contains the offer, saved from a mail client. Give the PEM file with your
    /// S/MIME key as --key and, if your certificate is in a separate file, that file as --cert.
    offer: PathBuf,
}

/// Writes the S/MIME-signed acceptance or refusal to standard output.
pub(super) fn run(args: &AnswerArgs, connection: &Connection, accepts: bool) -> anyhow::Result<()> {
    let mail = input::read(&args.offer, MAX_MESSAGE_BYTES)?;
    let found = read_offer(&mail).and_then(|(note, _)| {
        let (text, _) = note.rsplit_once("\n\n")?;
        Offer::parse(note.get(..text.len() + 1)?)
    });
    let named = args.offer.display();
    let offer = found
        .with_context(|| format!("{named}: contains no offer: save the whole mail as .eml, with its attachments"))?;
    let key = connection.key.as_ref();
    let key = key.context("--key is missing: the PEM file with your S/MIME key")?;
    let read = |path| input::read(path, MAX_MESSAGE_BYTES);
    let pem = read(key)?;
    // SEALANE_CERT is usually the certificate for the cluster, so one in the key's file comes first.
    let has_certificate = SigningKey::from_pem(&pem, &pem).is_ok();
    let ignored = std::env::var_os("SEALANE_CERT").filter(|_| has_certificate);
    let ignored = ignored.map(PathBuf::from);
    let certificate = connection.cert.as_ref();
    let certificate = certificate.filter(|_| connection.cert != ignored);
    let certificate = read(certificate.unwrap_or(key))?;
    let signer = SigningKey::from_pem(&certificate, &pem).context("--key")?;
    let now = now_ms() / 1000;
    let signed = sign(letter(&offer, accepts, now).as_bytes(), &signer, now)?;
    // Verify our own signature now, because the sender's relay will apply the same check.
    let trust = Trust::new(SignerRule::Address).with_roots(&certificate)?;
    let findings = check(&signed, &trust, now);
    match findings.first() {
        Some(found) if found.signed == Signed::Pass => {}
        Some(found) => bail!("--cert: does not sign for {}: {}", offer.to, found.reason),
        None => bail!("--cert: no signature was produced"),
    }
    std::io::stdout().write_all(&signed)?;
    eprintln!("Send this mail as it is, to {}", offer.from);
    Ok(())
}

fn letter(offer: &Offer, accepts: bool, now: u64) -> String {
    let Offer { tx, from, to, .. } = offer;
    let word = if accepts { "ACCEPT" } else { "REFUSE" };
    let id = hex(&offer.id());
    let at = i64::try_from(now).ok();
    let at = at.and_then(|now| jiff::Timestamp::from_second(now).ok());
    let date = at.unwrap_or_default().strftime("%a, %d %b %Y %H:%M:%S +0000");
    let own = to.rsplit_once('@').map_or("", |(_, domain)| domain);
    format!(
        "From: {to}\r\nTo: {from}\r\nSubject: Re: Certified message from {from}\r\nDate: {date}\r\n\
         Message-ID: <{now}.{tx}@{own}>\r\nIn-Reply-To: <{OFFER_ID_PREFIX}{tx}@{own}>\r\nMIME-Version: 1.0\r\n\
         Content-Type: text/plain; charset=us-ascii\r\n\r\n{word}\r\n\r\nNumber of the offer:\r\n{id}\r\n"
    )
}
