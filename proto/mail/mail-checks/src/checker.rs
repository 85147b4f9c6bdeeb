//! Runs SPF, DKIM, ARC and DMARC, and puts the results together.
use crate::{
    arc,
    dkim::{self, SignatureFinding, SignatureResult},
    dmarc::{self, Assessment, Authors, DmarcResult, Identifier, Method, TooManyAuthors},
    domain::normalize,
    evidence::Evidence,
    finding::{Facts, Finding},
    report::{Rejection, Report},
    spf::{self, SpfResult},
    verifier::Verifier,
};
use futures_util::future::join_all;
use mail_auth::{ArcOutput, AuthenticatedMessage, DkimResult, Error, dkim::Signature};
use sealane_next_hop::Resolver;
use sealane_records::v1::DmarcCounts;
use sealane_reports::dmarc::is_report_subject;
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::time::timeout;

/// The SMTP session in which a message arrived.
#[derive(Debug, Clone, Default)]
pub struct Session {
    /// The client's address. `None` if a load balancer hides it, which makes SPF a temperror.
    pub client: Option<IpAddr>,
    /// The name that the client gave in EHLO.
    pub helo: String,
    /// The reverse-path without angle brackets. Empty for the null reverse-path.
    pub reverse_path: String,
}

impl Session {
    /// The domain that SPF is asked about (RFC 7208 section 2.4).
    fn domain(&self) -> &str {
        let sender = self.reverse_path.rsplit_once('@');
        sender.map_or(self.helo.as_str(), |(_, domain)| domain)
    }

    /// The sender's local part for SPF macros (RFC 7208 section 4.3).
    fn local_part(&self) -> &str {
        match self.reverse_path.rsplit_once('@') {
            None | Some(("", _)) => "postmaster",
            Some((local_part, _)) => local_part,
        }
    }
}

/// The sender authentication checks. One checker can be shared by all sessions.
pub struct Checker {
    resolver: Arc<Resolver>,
    verifier: Verifier,
    timeout: Duration,
}

impl std::fmt::Debug for Checker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Checker").finish_non_exhaustive()
    }
}

impl Checker {
    /// Every DNS query goes through `resolver`. `timeout` applies to SPF, to each DKIM signature
    /// and to ARC, which run side by side, and then again to DMARC.
    pub fn new(resolver: Arc<Resolver>, timeout: Duration) -> Self {
        Self { verifier: Verifier::new(resolver.clone(), timeout), resolver, timeout }
    }

    /// Runs all checks on a completely received message. `sealers` are the trusted ARC sealers.
    ///
    /// # Cancel safety
    /// Cancelling only abandons the pending DNS queries.
    pub async fn check(&self, evidence: &mut Evidence, session: &Session, sealers: &[String]) -> Report {
        evidence.finish();
        let message = evidence.message().unwrap_or_default();
        let mut ignored = Vec::new();
        let per_signature = dkim::per_signature(&message, &mut ignored);
        let (spf, dkim, arc) = tokio::join!(
            Box::pin(self.spf(session)),
            join_all(per_signature.iter().map(|one| self.verifier.dkim(one))),
            Box::pin(self.arc(&message)),
        );
        let headers = per_signature.iter().flat_map(|one| &one.dkim_headers);
        let dkim: Vec<(&Signature, DkimResult)> = headers.map(|h| &h.header).zip(dkim).collect();
        let identifiers = identifiers(session, spf, &dkim);
        let authors = Authors::of(evidence.header());
        let trusted_sealer_for = |dmarc: &Assessment| arc::trusted_sealer(&arc, sealers, &dmarc.domain);
        let is_refused = |dmarc: &Assessment| dmarc.wants_rejection() && trusted_sealer_for(dmarc).is_none();
        let dmarc = match &authors {
            Ok(authors) => Box::pin(self.dmarc(authors, &identifiers, is_refused)).await,
            Err(TooManyAuthors) => Assessment::without_policy("", DmarcResult::PermError),
        };
        let trusted_sealer = trusted_sealer_for(&dmarc);

        let mut signatures: Vec<_> = dkim.iter().map(|(s, r)| SignatureFinding::of(s, r)).collect();
        signatures.extend(ignored);
        if signatures.is_empty() {
            signatures.push(SignatureFinding::new(SignatureResult::None, ""));
        }
        let sender = spf_finding(spf, session);
        let author = dmarc_finding(&dmarc, trusted_sealer.as_deref());
        let seals = arc::over_limit(&message).or_else(|| arc::finding(&arc));
        let facts = Facts {
            spf: sender.result,
            dkim: best(&signatures).as_str(),
            dmarc: author.result,
            arc: seals.as_ref().map_or("none", |seals| seals.result),
        };
        let rejection = match authors {
            Ok(_) => is_refused(&dmarc).then(|| Rejection::Policy(dmarc.domain.clone())),
            Err(TooManyAuthors) => Some(Rejection::TooManyAuthors),
        };
        let mut findings = vec![sender];
        findings.extend(signatures.into_iter().map(|s| s.finding));
        findings.push(author);
        findings.extend(seals);
        Report {
            findings,
            facts,
            rejection,
            assessment: dmarc,
            identifiers,
            has_trusted_sealer: trusted_sealer.is_some(),
        }
    }

    /// Returns what a DMARC aggregate report says of a checked message, or `None` if its author's domain
    /// wants no reports. A report is not reported on, so that two servers do not keep each other busy.
    /// Anybody can write the subject of one, so this applies only to a message that passes DMARC.
    ///
    /// # Cancel safety
    /// Cancelling only abandons the pending DNS queries.
    pub async fn feedback(
        &self,
        evidence: &Evidence,
        session: &Session,
        report: &Report,
        is_rejected: bool,
    ) -> Option<DmarcCounts> {
        let subject = evidence.header().first("Subject");
        if report.facts.dmarc == "pass" && subject.is_some_and(|subject| is_report_subject(subject.value())) {
            return None;
        }
        let counts = dmarc::counts(&self.resolver, report, session, is_rejected);
        timeout(self.timeout, counts).await.ok()?
    }

    async fn spf(&self, session: &Session) -> SpfResult {
        let Some(client) = session.client else {
            return SpfResult::TempError;
        };
        let sender = spf::Sender {
            ip: client.to_canonical(),
            local_part: session.local_part(),
            domain: &normalize(session.domain()),
            helo: &session.helo,
        };
        let result = timeout(self.timeout, spf::check_host(&self.resolver, sender)).await;
        result.unwrap_or(SpfResult::TempError)
    }

    async fn arc<'x>(&self, message: &'x AuthenticatedMessage<'x>) -> ArcOutput<'x> {
        if arc::over_limit(message).is_some() {
            return ArcOutput::default();
        }
        if arc::has_weak(message) {
            let why = Error::Dkim(mail_auth::dkim::DkimError::UnsupportedAlgorithm);
            return ArcOutput::default().with_result(DkimResult::Fail(why));
        }
        self.verifier.arc(message).await
    }

    async fn dmarc_of(&self, author: &str, identifiers: &[Identifier]) -> Assessment {
        let draw = rand::random_range(0..100);
        let assessment = dmarc::assess(&self.resolver, author, identifiers, draw);
        let assessment = timeout(self.timeout, assessment).await;
        assessment.unwrap_or_else(|_| Assessment::without_policy(author, DmarcResult::TempError))
    }

    /// Assesses all author domains concurrently, and returns the worst result, or the first of
    /// equally bad ones.
    async fn dmarc(
        &self,
        authors: &Authors,
        identifiers: &[Identifier],
        is_refused: impl Fn(&Assessment) -> bool,
    ) -> Assessment {
        let mut pending = Vec::new();
        for author in &authors.domains {
            pending.push(self.dmarc_of(author, identifiers));
        }
        let all = join_all(pending).await.into_iter().rev();
        match all.max_by_key(|one| (is_refused(one), one.severity())) {
            Some(worst) => worst,
            None if authors.has_unreadable_field => Assessment::without_policy("", DmarcResult::PermError),
            None => Assessment::default(),
        }
    }
}

/// The domains that SPF and DKIM offer to DMARC.
fn identifiers(session: &Session, spf: SpfResult, dkim: &[(&Signature, DkimResult)]) -> Vec<Identifier> {
    let mut identifiers = Vec::new();
    if matches!(spf, SpfResult::Pass | SpfResult::TempError) {
        identifiers.push(Identifier {
            method: Method::Spf,
            domain: normalize(session.domain()),
            is_authenticated: spf == SpfResult::Pass,
        });
    }
    for (signature, result) in dkim {
        if matches!(result, DkimResult::Pass | DkimResult::TempError(_)) {
            identifiers.push(Identifier {
                method: Method::Dkim,
                domain: normalize(&signature.d),
                is_authenticated: *result == DkimResult::Pass,
            });
        }
    }
    identifiers
}

/// Returns the best result among the DKIM signatures, since one valid signature suffices.
fn best(signatures: &[SignatureFinding]) -> SignatureResult {
    let results = signatures.iter().map(|signature| signature.result);
    results.min().unwrap_or(SignatureResult::None)
}

fn spf_finding(spf: SpfResult, session: &Session) -> Finding {
    let finding = Finding::new("spf", spf.as_str(), "");
    if session.reverse_path.is_empty() {
        finding.with("smtp.helo", &session.helo)
    } else {
        finding.with("smtp.mailfrom", session.domain())
    }
}

/// Builds the `dmarc` result, with the properties of RFC 9989 section 9.
fn dmarc_finding(dmarc: &Assessment, trusted_sealer: Option<&str>) -> Finding {
    let reason = match trusted_sealer {
        Some(sealer) if dmarc.result == DmarcResult::Fail => {
            format!("it passed where {sealer} sealed it")
        }
        _ => String::new(),
    };
    Finding::new("dmarc", dmarc.result.as_str(), reason)
        .with("header.from", &dmarc.domain)
        .with("polrec.p", dmarc.policy.map_or("", dmarc::Policy::as_str))
}
