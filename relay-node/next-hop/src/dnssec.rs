//! Whom we believe that an answer is signed: ourselves, the name server, or nobody.
use crate::name_servers::{self, NameServers, Trust};
use hickory_resolver::{
    lookup::Lookup,
    net::NetError,
    proto::{
        dnssec::TrustAnchors,
        rr::{Name, RecordType},
    },
};
use std::{
    net::SocketAddr,
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{sync::Mutex, time::Instant};

/// Who checks the signatures of DNSSEC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Dnssec {
    /// We do, once the name servers have shown that they pass signatures on. Until then nothing is
    /// secure.
    #[default]
    Auto,
    /// We do. Where the name servers pass no signatures on, no name is found.
    Require,
    /// The name servers do, all of which are on this machine.
    Server,
    /// Nobody: nothing is secure.
    Ignore,
}

impl Dnssec {
    /// In the words of the configuration.
    pub const NAMES: [(&'static str, Self); 4] = [
        ("auto", Self::Auto),
        ("require", Self::Require),
        ("server", Self::Server),
        ("ignore", Self::Ignore),
    ];
}

impl FromStr for Dnssec {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::NAMES.iter().find(|(name, _)| *name == text);
        found
            .map(|(_, mode)| *mode)
            .ok_or_else(|| format!("{text:?}: write auto, require, server or ignore"))
    }
}

/// Name servers that passed no signatures on are asked again after this.
const AGAIN: Duration = Duration::from_secs(300);
/// The same of those that did not answer.
const SOON: Duration = Duration::from_secs(10);

/// Keys from a file of DNSKEY records, as `dig` prints them, or the root's own ones. A file without
/// a key of the root adds to the root's.
pub fn anchors(file: Option<&str>) -> Result<TrustAnchors, String> {
    let Some(text) = file else {
        return Ok(TrustAnchors::default());
    };
    let text = text.trim_start_matches('\u{feff}').replace('\r', "");
    let mut anchors = TrustAnchors::from_str(&text)
        .map_err(|e| format!("needs DNSKEY records as in a zone file: {e}"))?;
    let has_keys = text
        .lines()
        .any(|l| !l.trim_start().starts_with(';') && l.contains("DNSKEY"));
    if !has_keys {
        return Err("has no DNSKEY record".to_owned());
    }
    if anchors.is_empty() {
        let root = TrustAnchors::default();
        (0..root.len()).filter_map(|n| root.get(n)).for_each(|key| {
            anchors.insert(key);
        });
    }
    Ok(anchors)
}

/// Name servers, and what their answers are worth.
pub(crate) struct Dns {
    mode: Dnssec,
    /// Checks no signatures.
    plain: NameServers,
    /// Checks them.
    validating: Option<NameServers>,
    /// They pass signatures on. That is never unlearnt: who could take it back would take the proof
    /// of every name.
    signed: AtomicBool,
    /// When to ask again whether they do.
    again: Mutex<Option<Instant>>,
}

impl Dns {
    pub(crate) fn open(
        servers: &[SocketAddr],
        patience: Duration,
        mode: Dnssec,
        anchors: &Arc<TrustAnchors>,
    ) -> Result<Self, NetError> {
        let open = |trust| name_servers::open(servers, patience, trust);
        let validating = match mode {
            Dnssec::Auto | Dnssec::Require => Some(open(Trust::Signatures(anchors.clone()))?),
            Dnssec::Server | Dnssec::Ignore => None,
        };
        let trust = if mode == Dnssec::Server {
            Trust::Server
        } else {
            Trust::Nobody
        };
        Ok(Self {
            mode,
            plain: open(trust)?,
            validating,
            signed: AtomicBool::new(mode == Dnssec::Require),
            again: Mutex::default(),
        })
    }

    pub(crate) async fn lookup(&self, name: Name, kind: RecordType) -> Result<Lookup, NetError> {
        match &self.validating {
            Some(validating) if self.is_signed(validating).await => {
                validating.lookup(name, kind).await
            }
            _ => self.plain.lookup(name, kind).await,
        }
    }

    /// Whether names are proven at all.
    pub(crate) fn proves(&self) -> bool {
        self.mode == Dnssec::Server || self.signed.load(Ordering::Relaxed)
    }

    /// Empties the cache.
    #[cfg(test)]
    pub(crate) fn forget(&self) {
        self.plain.clear_cache();
    }

    async fn is_signed(&self, validating: &NameServers) -> bool {
        if self.signed.load(Ordering::Relaxed) {
            return true;
        }
        let mut again = self.again.lock().await;
        if self.signed.load(Ordering::Relaxed) || again.is_some_and(|at| Instant::now() < at) {
            return self.signed.load(Ordering::Relaxed);
        }
        let root = validating.lookup(Name::root(), RecordType::DNSKEY).await;
        let is_proven = |found: &Lookup| {
            let mut keys = found.answers().iter();
            keys.any(|r| r.record_type() == RecordType::DNSKEY && r.proof.is_secure())
        };
        let signed = root.as_ref().is_ok_and(is_proven);
        self.signed.store(signed, Ordering::Relaxed);
        if signed {
            tracing::info!("the name servers pass signatures on: DNSSEC and DANE are checked");
        } else {
            let answered = matches!(&root, Ok(_) | Err(NetError::Dns(_)));
            let why = root.err().map(|e| e.to_string()).unwrap_or_default();
            if again.is_none() {
                tracing::warn!(
                    why,
                    "the name servers pass no DNSSEC signatures on: DANE is not checked. See resolver.dnssec in the \
                     documentation"
                );
            }
            *again = Some(Instant::now() + if answered { AGAIN } else { SOON });
        }
        signed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "DNSKEY 257 3 13 mdsswUyr3DPW132mOi8V9xESWE8jTo0dxCjjnopKl+GqJxpVXckHAeF+KkxLbxILfDLUT0rAK9iUzy1L53eKGQ==";

    #[test]
    fn a_file_of_keys_replaces_the_root_only_if_it_has_one() {
        let count = |text: &str| anchors(Some(text)).map(|a| a.len());
        assert_eq!(count(&format!(". 3600 IN {KEY}\n")), Ok(1));
        assert_eq!(
            count(&format!("\u{feff}corp.example. 3600 IN {KEY}\r\n")),
            Ok(2)
        );
        for bad in ["", "; nothing\n", "corp.example. IN DS 1 13 2 aa\n"] {
            let why = count(bad).err();
            assert!(why.is_some_and(|w| w.contains("DNSKEY")), "{bad:?}");
        }
    }
}
