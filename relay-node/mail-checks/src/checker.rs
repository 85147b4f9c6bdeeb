//! Asks DNS, and puts the results together.
use crate::{
    arc, dkim,
    evidence::Evidence,
    finding::{Facts, Finding},
    report::Report,
};
use futures_util::future::join_all;
use hickory_resolver::TokioResolver;
use mail_auth::{
    ArcOutput, AuthenticatedMessage, DkimOutput, DkimResult, DmarcOutput, DmarcResult, DnsError,
    Error, MessageAuthenticator, SpfOutput, SpfResult,
    dmarc::{Policy, verify::DmarcParameters},
    spf::verify::SpfParameters,
};
use std::{net::IpAddr, time::Duration};
use tokio::time::timeout;

/// Where a message has several From fields, so many domains are looked at from the first one on,
/// and as many from the last.
const AUTHORS: usize = 2;

/// How the message came.
#[derive(Debug, Clone, Default)]
pub struct Session {
    /// `None`: a load balancer hides it, and SPF cannot tell anything.
    pub client: Option<IpAddr>,
    /// What the client said in EHLO.
    pub helo: String,
    /// Without angle brackets; empty for the null one.
    pub reverse_path: String,
    /// Our name.
    pub hostname: String,
}

impl Session {
    /// The domain that SPF is asked about (RFC 7208 section 2.4).
    fn domain(&self) -> &str {
        let sender = self.reverse_path.rsplit_once('@');
        sender.map_or(self.helo.as_str(), |(_, domain)| domain)
    }
}

/// Cheap to share.
pub struct Checker {
    dns: MessageAuthenticator,
    patience: Duration,
}

impl std::fmt::Debug for Checker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Checker").finish_non_exhaustive()
    }
}

fn no_answer() -> Error {
    Error::Dns(DnsError::Resolver("no answer in time".to_owned()))
}

impl Checker {
    /// `patience` is for all look-ups of SPF, of each signature, of ARC, and then of DMARC.
    pub fn new(dns: TokioResolver, patience: Duration) -> Self {
        let dns = MessageAuthenticator(dns);
        Self { dns, patience }
    }

    /// Everything about a message that came whole. The seals of `sealers` are believed.
    ///
    /// # Cancel safety
    /// Nothing is lost but the queries under way.
    pub async fn check(
        &self,
        evidence: &mut Evidence,
        session: &Session,
        sealers: &[String],
    ) -> Report {
        evidence.finish();
        let message = evidence.message().unwrap_or_default();
        let mut ignored = Vec::new();
        let apart = dkim::apart(&message, &mut ignored);
        let (spf, dkim, arc) = tokio::join!(
            Box::pin(self.spf(session)),
            join_all(apart.iter().map(|one| self.dkim(one))),
            Box::pin(self.arc(&message)),
        );
        let dmarc = Box::pin(self.dmarc(&message, &dkim, session, &spf)).await;
        let witness = arc::witness(&arc, sealers, dmarc.domain());

        let mut signatures: Vec<Finding> = dkim.iter().map(dkim::finding).collect();
        signatures.extend(ignored);
        if signatures.is_empty() {
            signatures.push(Finding::new("dkim", "none", ""));
        }
        let sender = spf_finding(&spf, session);
        let author = dmarc_finding(&dmarc, witness.as_deref());
        let seals = arc::finding(&arc);
        let facts = Facts {
            spf: sender.result,
            dkim: best(&signatures),
            dmarc: author.result,
            arc: seals.as_ref().map_or("none", |seals| seals.result),
        };
        let is_refused = facts.dmarc == "fail" && dmarc.policy() == Policy::Reject;
        let refused_for = is_refused && witness.is_none();
        let mut findings = vec![sender];
        findings.extend(signatures);
        findings.push(author);
        findings.extend(seals);
        Report {
            findings,
            facts,
            refused_for: refused_for.then(|| dmarc.domain().to_owned()),
        }
    }

    async fn spf(&self, session: &Session) -> SpfOutput {
        let temporary =
            || SpfOutput::new(session.domain().to_owned()).with_result(SpfResult::TempError);
        let Some(client) = session.client else {
            return temporary();
        };
        let (helo, host) = (session.helo.as_str(), session.hostname.as_str());
        let asked = if session.reverse_path.is_empty() {
            SpfParameters::verify_ehlo(client, helo, host)
        } else {
            SpfParameters::verify_mail_from(client, helo, host, &session.reverse_path)
        };
        let found = timeout(self.patience, self.dns.verify_spf(asked)).await;
        found.unwrap_or_else(|_| temporary())
    }

    /// Of a message with one signature.
    async fn dkim<'x>(&self, one: &'x AuthenticatedMessage<'x>) -> DkimOutput<'x> {
        let found = timeout(self.patience, self.dns.verify_dkim(one)).await;
        if let Some(found) = found.ok().and_then(|mut all| all.pop()) {
            return found;
        }
        let output = DkimOutput::temp_err(no_answer());
        match one.dkim_headers.first() {
            Some(signature) => output.with_signature(&signature.header),
            None => output,
        }
    }

    async fn arc<'x>(&self, message: &'x AuthenticatedMessage<'x>) -> ArcOutput<'x> {
        if arc::has_weak(message) {
            let why = Error::Dkim(mail_auth::dkim::DkimError::UnsupportedAlgorithm);
            return ArcOutput::default().with_result(DkimResult::Fail(why));
        }
        let found = timeout(self.patience, self.dns.verify_arc(message)).await;
        found.unwrap_or_else(|_| {
            ArcOutput::default().with_result(DkimResult::TempError(no_answer()))
        })
    }

    async fn dmarc_of(
        &self,
        message: &AuthenticatedMessage<'_>,
        dkim: &[DkimOutput<'_>],
        session: &Session,
        spf: &SpfOutput,
    ) -> DmarcOutput {
        let asked = DmarcParameters::new(message, dkim, session.domain(), spf);
        let found = timeout(self.patience, self.dns.verify_dmarc(asked)).await;
        found.unwrap_or_else(|_| {
            let error = DmarcResult::TempError(no_answer());
            DmarcOutput::default().with_spf_result(error)
        })
    }

    async fn dmarc(
        &self,
        message: &AuthenticatedMessage<'_>,
        dkim: &[DkimOutput<'_>],
        session: &Session,
        spf: &SpfOutput,
    ) -> DmarcOutput {
        let is_from = |(name, _): &&(&[u8], &[u8])| name.trim_ascii().eq_ignore_ascii_case(b"From");
        if message.headers.iter().filter(is_from).count() < 2 {
            return self.dmarc_of(message, dkim, session, spf).await;
        }
        // RFC 5322 forbids it, so it is no way around DMARC: programs show any of them.
        let mut authors: Vec<&String> = Vec::new();
        for from in &message.from {
            let domain = |text: &str| text.rsplit_once('@').map(|(_, d)| d.to_owned());
            if authors.iter().all(|a| domain(a) != domain(from)) {
                authors.push(from);
            }
        }
        let last = authors.split_off(authors.len().min(AUTHORS));
        authors.extend(last.into_iter().rev().take(AUTHORS));
        let mut worst = DmarcOutput::default();
        for author in authors {
            let one = AuthenticatedMessage {
                from: vec![author.clone()],
                ..AuthenticatedMessage::default()
            };
            let found = self.dmarc_of(&one, dkim, session, spf).await;
            let is_worse = matches!(found.result(), DmarcResult::Fail(_));
            if is_worse || worst.domain().is_empty() {
                worst = found;
            }
            if is_worse && worst.policy() == Policy::Reject {
                break;
            }
        }
        worst
    }
}

/// One good signature is enough.
fn best(signatures: &[Finding]) -> &'static str {
    let order = [
        "pass",
        "temperror",
        "fail",
        "policy",
        "permerror",
        "neutral",
    ];
    let found = |word: &&str| signatures.iter().any(|s| s.result == *word);
    order.into_iter().find(found).unwrap_or("none")
}

fn spf_finding(spf: &SpfOutput, session: &Session) -> Finding {
    let result = match spf.result() {
        SpfResult::Pass => "pass",
        SpfResult::Fail => "fail",
        SpfResult::SoftFail => "softfail",
        SpfResult::Neutral => "neutral",
        SpfResult::TempError => "temperror",
        SpfResult::PermError => "permerror",
        SpfResult::None => "none",
    };
    let finding = Finding::new("spf", result, "");
    if session.reverse_path.is_empty() {
        finding.with("smtp.helo", &session.helo)
    } else {
        finding.with("smtp.mailfrom", session.domain())
    }
}

/// RFC 9989 section 9 has the properties.
fn dmarc_finding(dmarc: &DmarcOutput, witness: Option<&str>) -> Finding {
    let result = match dmarc.result() {
        DmarcResult::Pass => "pass",
        DmarcResult::Fail(_) => "fail",
        DmarcResult::TempError(_) => "temperror",
        DmarcResult::PermError(_) => "permerror",
        DmarcResult::None => "none",
    };
    let reason = match witness {
        Some(sealer) if result == "fail" => format!("it passed where {sealer} sealed it"),
        _ => String::new(),
    };
    let has_record = dmarc.dmarc_record().is_some();
    let policy = has_record.then(|| dmarc.policy().to_string());
    Finding::new("dmarc", result, reason)
        .with("header.from", dmarc.domain())
        .with("polrec.p", policy.unwrap_or_default())
}
