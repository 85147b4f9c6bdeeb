//! The server-side TLS configuration of the SMTP listeners, and the reloading of their
//! certificates.
mod choice;

pub(super) use choice::for_local_client;

use crate::{
    auth::client_certificates::OptionalClientAuth,
    config::PublicCertificate,
    tls::{OwnCertificate, SMTPS_RELAY},
};
use choice::Choice;
use rustls::{ServerConfig, SupportedProtocolVersion, sign::CertifiedKey, version};
use sealane_runtime::{
    identity,
    pem::PemFile,
    reload::{CertificateMetrics, Certified, Live},
};
use std::sync::Arc;

/// The label of these certificates in metrics and in the log.
const PUBLIC: &str = "public";

/// The TLS configurations and certificates of the SMTP listeners.
#[derive(Debug)]
pub struct PublicTls {
    pub(super) config: Arc<ServerConfig>,
    /// Like `config`, but it requests an optional client certificate.
    pub(super) client_auth: Arc<ServerConfig>,
    /// The configuration of the `smtpsRelay` listener: TLS 1.3 only, with our ALPN protocol and a
    /// request for a client certificate.
    pub(super) relays: Arc<ServerConfig>,
    /// The configuration of the `https` listener.
    pub(super) https: Arc<ServerConfig>,
    /// The certificates, in the order of the configuration file.
    shown: Vec<OwnCertificate>,
    /// False if some files could not be reloaded, so that their previous certificates are still in
    /// use.
    is_whole: bool,
}

impl PublicTls {
    /// Returns the first certificate, which is also our default client certificate.
    pub(crate) fn first(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.shown[0].pair)
    }

    /// Returns all certificates, in the order of the configuration file.
    pub(crate) fn all(&self) -> Vec<Arc<CertifiedKey>> {
        self.shown.iter().map(|shown| shown.pair.clone()).collect()
    }

    /// Builds the configurations for a certificate that is in no file. `ends` is its expiry, in
    /// seconds since the Unix epoch.
    pub(crate) fn single(pair: Arc<CertifiedKey>, ends: i64) -> anyhow::Result<Self> {
        configure(vec![OwnCertificate { pair, ends }], true)
    }

    /// Returns a `Live` that begins with `pair`, and changes only by [`Live::replace`].
    pub(crate) fn replaceable(pair: Arc<CertifiedKey>, figures: CertificateMetrics) -> anyhow::Result<Arc<Live<Self>>> {
        let first = move |_: &[PemFile], _: Option<&Self>| Self::single(pair.clone(), 0);
        Live::load(PUBLIC, Vec::new(), figures, first)
    }
}

impl Certified for PublicTls {
    /// Returns the earliest expiry among the certificates.
    fn ends(&self) -> Vec<(&'static str, i64)> {
        let first = self.shown.iter().map(|s| s.ends).min();
        first.map(|ends| (PUBLIC, ends)).into_iter().collect()
    }

    fn is_whole(&self) -> bool {
        self.is_whole
    }
}

/// Loads the certificate files. The caller must drive the returned `Live` for changes in them to be
/// picked up.
pub fn public_tls(
    certificates: &[PublicCertificate],
    figures: CertificateMetrics,
) -> anyhow::Result<Arc<Live<PublicTls>>> {
    let files = certificates.iter().flat_map(|c| [c.certificate.clone(), c.key.clone()]);
    Live::load(PUBLIC, files.collect(), figures, judge)
}

/// Builds the TLS configurations from the certificate and key `files`. `old` is the previous
/// result, if this is a reload.
fn judge(files: &[PemFile], old: Option<&PublicTls>) -> anyhow::Result<PublicTls> {
    let (pairs, _) = files.as_chunks::<2>();
    let mut shown = Vec::with_capacity(pairs.len());
    let mut refused = None;
    let mut changes = false;
    for (n, [certificate, key]) in pairs.iter().enumerate() {
        let before = old.and_then(|old| old.shown.get(n));
        match (OwnCertificate::read(certificate, key, before), before) {
            (Ok(now), _) => {
                changes |= before.is_none_or(|before| before.pair.cert != now.pair.cert);
                shown.push(now);
            }
            // Keep the previous certificate for this pair, so that one bad file does not block the
            // renewal of the others.
            (Err(why), Some(before)) => {
                refused = refused.or(Some(why));
                shown.push(before.clone());
            }
            (Err(why), None) => return Err(why),
        }
    }
    let is_whole = refused.is_none();
    if let Some(why) = refused
        && !changes
    {
        return Err(why);
    }
    configure(shown, is_whole)
}

/// Builds the TLS configurations of all listeners.
///
/// They allow TLS 1.2 and 1.3, without 0-RTT. Most clients offer no ALPN; one that does must offer
/// one of our protocols, which prevents cross-protocol attacks.
fn configure(shown: Vec<OwnCertificate>, is_whole: bool) -> anyhow::Result<PublicTls> {
    let choice = Arc::new(Choice(shown.iter().map(|s| s.pair.clone()).collect()));
    let config = |versions: &[&'static SupportedProtocolVersion], asks: bool, alpn: &[&[u8]]| {
        let builder = ServerConfig::builder_with_provider(identity::provider()).with_protocol_versions(versions)?;
        let builder = if asks {
            builder.with_client_cert_verifier(Arc::new(OptionalClientAuth::new()))
        } else {
            builder.with_no_client_auth()
        };
        let mut config = builder.with_cert_resolver(choice.clone());
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        // All our cipher suites are strong, but security scanners still flag a server that follows
        // the client's preference.
        config.ignore_client_order = true;
        // New ticket keys on every reload ensure that no session is resumed after its certificate
        // was replaced.
        config.ticketer = rustls::crypto::aws_lc_rs::Ticketer::new()?;
        anyhow::Ok(Arc::new(config))
    };
    let both = [&version::TLS13, &version::TLS12];
    let smtp: [&[u8]; 2] = [b"smtp", b"esmtp"];
    Ok(PublicTls {
        config: config(&both, false, &smtp)?,
        client_auth: config(&both, true, &smtp)?,
        relays: config(&both[..1], true, &[SMTPS_RELAY])?,
        https: config(&both, false, &[b"http/1.1", b"http/1.0"])?,
        shown,
        is_whole,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair};
    use sealane_runtime::reload::ReloadOutcome;
    use std::fs;

    fn issued(until: i32) -> (String, String) {
        let mut params = CertificateParams::new(vec!["relay.example".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        (certificate.pem(), key.serialize_pem())
    }

    #[test]
    fn a_renewed_certificate_is_shown_and_a_bad_one_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let files =
            PublicCertificate { certificate: folder.path().join("tls.crt"), key: folder.path().join("tls.key") };
        let write = |(certificate, key): &(String, String)| {
            fs::write(&files.certificate, certificate).unwrap();
            fs::write(&files.key, key).unwrap();
        };
        let first = issued(2080);
        let second = issued(2081);
        write(&first);
        let live = public_tls(std::slice::from_ref(&files), Default::default()).unwrap();
        let before = live.current();
        for (what, bad) in [
            ("a key of another one", (second.0.clone(), first.1.clone())),
            ("over", issued(2001)),
            ("half", (second.0[..second.0.len() / 2].to_owned(), second.1.clone())),
            ("nothing", (String::new(), String::new())),
        ] {
            write(&bad);
            assert_eq!(live.reload(), ReloadOutcome::Refused, "{what}");
        }
        assert!(Arc::ptr_eq(&before, &live.current()));
        write(&second);
        assert_eq!(live.reload(), ReloadOutcome::Renewed);
        assert!(!Arc::ptr_eq(&before, &live.current()));
        assert!(live.figures().not_after(PUBLIC) > before.ends()[0].1);
        assert_eq!(live.figures().reload_counts(PUBLIC), (1, 4));
    }

    #[test]
    fn of_several_certificates_each_is_renewed_whatever_becomes_of_the_others() {
        let folder = tempfile::tempdir().unwrap();
        let files = ["a", "b"].map(|name| PublicCertificate {
            certificate: folder.path().join(name).with_extension("crt"),
            key: folder.path().join(name).with_extension("key"),
        });
        let write = |n: usize, (certificate, key): &(String, String)| {
            fs::write(&files[n].certificate, certificate).unwrap();
            fs::write(&files[n].key, key).unwrap();
        };
        // The first certificate has already expired. That must not block the renewal of the second.
        let over = issued(2001);
        let first = issued(2080);
        write(0, &over);
        write(1, &first);
        let live = public_tls(&files, Default::default()).unwrap();
        let shown = || live.current().shown.iter().map(|s| s.ends).collect::<Vec<_>>();
        let [a, b] = shown()[..] else { panic!() };
        let end = || live.figures().not_after(PUBLIC);
        assert_eq!(end(), a, "the first to end");

        write(1, &issued(2081));
        assert_eq!(live.reload(), ReloadOutcome::Renewed);
        assert!(shown()[0] == a && shown()[1] > b);
        assert_eq!(live.reload(), ReloadOutcome::Same);

        // The first certificate gets a mismatched key, while the second is renewed correctly.
        write(0, &(issued(2070).0, over.1.clone()));
        write(1, &issued(2082));
        let b = shown()[1];
        assert_eq!(live.reload(), ReloadOutcome::Renewed);
        assert!(shown()[0] == a && shown()[1] > b);
        assert_eq!(live.reload(), ReloadOutcome::Refused, "until it is mended");
        let b = shown()[1];
        fs::remove_file(&files[0].certificate).unwrap();
        write(1, &issued(2083));
        assert_eq!(live.reload(), ReloadOutcome::Renewed);
        assert!(shown()[0] == a && shown()[1] > b);
        assert_eq!(live.reload(), ReloadOutcome::Refused);

        write(0, &issued(2070));
        assert_eq!(live.reload(), ReloadOutcome::Renewed);
        assert_eq!(live.reload(), ReloadOutcome::Same);
        assert!(end() == shown()[0] && end() > a);
        assert_eq!(live.figures().reload_counts(PUBLIC), (4, 2));
    }
}
