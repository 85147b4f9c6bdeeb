//! The server-side TLS configuration of the SMTP listeners, and the reloading of their
//! certificates.
mod choice;

use crate::{
    auth::client_certificates::OptionalClientAuth, config::PublicCertificate, tls::SMTPS_RELAY,
};
use choice::Choice;
use jiff::Timestamp;
use rustls::{ServerConfig, SupportedProtocolVersion, sign::CertifiedKey, version};
use sealane_runtime::{
    identity,
    pem::{self, PemFile},
    reload::{CertificateMetrics, Certified, Live},
    world,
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
    shown: Vec<ServerCertificate>,
    /// False if some files could not be reloaded, so that their previous certificates are still in
    /// use.
    is_whole: bool,
}

/// A certificate chain with its private key.
#[derive(Debug, Clone)]
struct ServerCertificate {
    pair: Arc<CertifiedKey>,
    /// The certificate's expiry, in seconds since the Unix epoch.
    ends: i64,
}

impl PublicTls {
    /// Returns the first certificate, which we also present as a client to servers that request
    /// one.
    pub(crate) fn first(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.shown[0].pair)
    }

    /// Builds the configurations for a certificate that is in no file. `ends` is its expiry, in
    /// seconds since the Unix epoch.
    pub(crate) fn single(pair: Arc<CertifiedKey>, ends: i64) -> anyhow::Result<Self> {
        configure(vec![ServerCertificate { pair, ends }], true)
    }

    /// Returns a `Live` that begins with `pair`, and changes only by [`Live::replace`].
    pub(crate) fn replaceable(
        pair: Arc<CertifiedKey>,
        figures: CertificateMetrics,
    ) -> anyhow::Result<Arc<Live<Self>>> {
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
    let files = certificates
        .iter()
        .flat_map(|c| [c.certificate.clone(), c.key.clone()]);
    Live::load(PUBLIC, files.collect(), figures, judge)
}

/// Builds the TLS configurations from the certificate and key `files`. `old` is the previous
/// result, if this is a reload.
fn judge(files: &[PemFile], old: Option<&PublicTls>) -> anyhow::Result<PublicTls> {
    let (pairs, _) = files.as_chunks::<2>();
    let mut shown = Vec::with_capacity(pairs.len());
    let (mut refused, mut changes) = (None, false);
    for (n, [certificate, key]) in pairs.iter().enumerate() {
        let before = old.and_then(|old| old.shown.get(n));
        match (read(certificate, key, before), before) {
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
fn configure(shown: Vec<ServerCertificate>, is_whole: bool) -> anyhow::Result<PublicTls> {
    let choice = Arc::new(Choice(shown.iter().map(|s| s.pair.clone()).collect()));
    let config = |versions: &[&'static SupportedProtocolVersion], asks: bool, alpn: &[&[u8]]| {
        let builder = ServerConfig::builder_with_provider(identity::provider())
            .with_protocol_versions(versions)?;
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

/// Reads a certificate and its key. If it replaces a different certificate, `before`, it must be
/// valid now.
fn read(
    certificate: &PemFile,
    key: &PemFile,
    before: Option<&ServerCertificate>,
) -> anyhow::Result<ServerCertificate> {
    let pair = certificate.with_key(key)?;
    let (from, ends) = pem::validity(pair.end_entity_cert()?)?;
    if before.is_some_and(|before| before.pair.cert != pair.cert) {
        let now = i64::try_from(world::now_ms() / 1000).unwrap_or(i64::MAX);
        anyhow::ensure!(
            (from..=ends).contains(&now),
            "{}: the certificate is valid from {} to {} only",
            certificate.path().display(),
            day(from),
            day(ends)
        );
    }
    Ok(ServerCertificate {
        pair: Arc::new(pair),
        ends,
    })
}

fn day(seconds: i64) -> String {
    Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |t| t.to_string())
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
        let files = PublicCertificate {
            certificate: folder.path().join("tls.crt"),
            key: folder.path().join("tls.key"),
        };
        let write = |(certificate, key): &(String, String)| {
            fs::write(&files.certificate, certificate).unwrap();
            fs::write(&files.key, key).unwrap();
        };
        let (first, second) = (issued(2080), issued(2081));
        write(&first);
        let live = public_tls(std::slice::from_ref(&files), Default::default()).unwrap();
        let before = live.current();
        for (what, bad) in [
            ("a key of another one", (second.0.clone(), first.1.clone())),
            ("over", issued(2001)),
            (
                "half",
                (second.0[..second.0.len() / 2].to_owned(), second.1.clone()),
            ),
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
        let (over, first) = (issued(2001), issued(2080));
        write(0, &over);
        write(1, &first);
        let live = public_tls(&files, Default::default()).unwrap();
        let shown = || {
            live.current()
                .shown
                .iter()
                .map(|s| s.ends)
                .collect::<Vec<_>>()
        };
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
