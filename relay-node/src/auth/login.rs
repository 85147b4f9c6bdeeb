//! The SASL state of one connection, for the mechanisms that the SMTP session passes to its driver:
//! SCRAM, EXTERNAL and bearer tokens.
use super::{authenticator::Authenticator, client_certificates::Role, tokens::TokenRefusal};
use data_encoding::BASE64;
use rand::Rng;
use rustls::ServerConnection;
use sealane_policy::{PolicySnapshot, PresentedCertificate, ServiceAccount};
use sealane_sasl::{Bearer, Binding, ClientFirst, Exchange, Fault, challenge, oauthbearer, xoauth2};
use sealane_smtp::server::{AuthOutcome, Mechanism};
use std::{mem, net::IpAddr, sync::Arc};

/// The TLS exporter label for `tls-exporter` channel binding (RFC 9266 section 2).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-Channel-Binding";

/// The state of a SASL exchange between two client messages.
#[derive(Debug, Default)]
enum SaslState {
    #[default]
    None,
    /// SCRAM: waiting for the client's proof for this user.
    Proof(Exchange, String),
    /// SCRAM: the proof was valid and we sent our ServerSignature. Waiting for the client's empty
    /// response.
    Proved(String),
    /// We sent the error challenge for a rejected token. The exchange fails after the client's
    /// response.
    Refused,
}

/// One message of the client in a SASL exchange. It has no `Debug`, because it may hold a secret.
pub(crate) struct ClientMessage<'a> {
    pub(crate) mechanism: Mechanism,
    /// Whether the message begins a new exchange, which abandons any earlier one.
    pub(crate) begins: bool,
    pub(crate) bytes: &'a [u8],
}

/// The mechanisms that are available to one connection, and the state of its exchange.
#[derive(Debug, Default)]
pub(crate) struct Login {
    offered: Vec<Mechanism>,
    exported: Option<Vec<u8>>,
    shown: Option<PresentedCertificate>,
    progress: SaslState,
    /// The user name that the client claimed, for the log.
    pub(crate) user: String,
    /// The reason why authentication failed, for the log. It is empty if there are no details.
    pub(crate) reason: &'static str,
    /// The ServiceAccount whose token has been accepted.
    pub(crate) workload: Option<ServiceAccount>,
}

impl Login {
    /// Determines the mechanisms to offer on a connection whose TLS handshake is complete.
    pub(crate) fn new(tls: &ServerConnection, policy: &PolicySnapshot, authenticator: &Authenticator) -> Self {
        // Offer channel binding only in TLS 1.3: in TLS 1.2 the exported value is not always unique
        // to the session (RFC 9266 section 4.2).
        let is_unique = tls.protocol_version() == Some(rustls::ProtocolVersion::TLSv1_3);
        let exported =
            is_unique.then(|| tls.export_keying_material(vec![0; 32], EXPORTER_LABEL, Some(&[]))).and_then(Result::ok);
        let shown = match super::client_certificates::proved_chain(tls) {
            Some(chain) if policy.submitters().offers_external() => authenticator.examine(chain, Role::Submitter),
            _ => None,
        };
        let shown = shown.filter(|shown| policy.submitters().knows_certificate(shown));
        let tokens = policy.submitters().offers_tokens() && authenticator.tokens.has_issuers();
        let mut offered = Mechanism::ALL.to_vec();
        offered.retain(|mechanism| match mechanism {
            Mechanism::ScramSha256 => policy.submitters().offers_scram(),
            Mechanism::ScramSha256Plus => policy.submitters().offers_scram() && exported.is_some(),
            Mechanism::External => shown.is_some(),
            Mechanism::OauthBearer | Mechanism::Xoauth2 => tokens,
        });
        Self { offered, exported, shown, ..Self::default() }
    }

    pub(crate) fn offered(&self) -> Vec<Mechanism> {
        self.offered.clone()
    }

    /// Processes the client's next SASL message.
    ///
    /// # Cancel safety
    /// Cancelling discards the exchange.
    pub(crate) async fn respond(
        &mut self,
        authenticator: &Authenticator,
        policy: Option<Arc<PolicySnapshot>>,
        from: IpAddr,
        message: ClientMessage<'_>,
    ) -> AuthOutcome {
        let ClientMessage { mechanism, begins, bytes: message } = message;
        let Some(policy) = policy else {
            return AuthOutcome::Unavailable;
        };
        let progress = mem::take(&mut self.progress);
        if begins {
            self.user.clear();
            self.reason = "";
            let begun = match mechanism {
                Mechanism::ScramSha256 | Mechanism::ScramSha256Plus => self.scram(&policy, mechanism, message),
                Mechanism::External => self.external(&policy, message),
                Mechanism::OauthBearer => self.token(authenticator, &policy, oauthbearer(message)).await,
                Mechanism::Xoauth2 => self.token(authenticator, &policy, xoauth2(message)).await,
            };
            return begun.unwrap_or_else(refused);
        }
        match progress {
            SaslState::None => AuthOutcome::Malformed("Nothing was asked"),
            SaslState::Refused => AuthOutcome::Rejected,
            SaslState::Proved(name) if message.is_empty() => AuthOutcome::Accepted(name),
            SaslState::Proved(_) => AuthOutcome::Malformed("The last message has to be empty"),
            SaslState::Proof(exchange, name) => {
                if !authenticator.throttle.delay_login(from, &name).await {
                    return AuthOutcome::Unavailable;
                }
                let finished = exchange.finish(message);
                match finished {
                    Ok(_) => authenticator.throttle.record_login(from, &name, true),
                    Err(Fault::Rejected) => authenticator.throttle.record_login(from, &name, false),
                    Err(Fault::Malformed(_)) => {}
                }
                match finished {
                    Ok(proof) => {
                        self.progress = SaslState::Proved(name);
                        AuthOutcome::Challenge(proof.into_bytes())
                    }
                    Err(fault) => refused(fault),
                }
            }
        }
    }

    fn scram(&mut self, policy: &PolicySnapshot, mechanism: Mechanism, message: &[u8]) -> Result<AuthOutcome, Fault> {
        let binding = match (&self.exported, mechanism) {
            (Some(exported), Mechanism::ScramSha256Plus) => Binding::Exporter(exported.clone()),
            _ => Binding::Absent(self.offered.contains(&Mechanism::ScramSha256Plus)),
        };
        let first = ClientFirst::parse(message, &binding)?;
        first.name().clone_into(&mut self.user);
        let name = policy.submitters().called(first.name()).unwrap_or(first.name()).to_owned();
        let nonce = BASE64.encode(&rand::rng().random::<[u8; 18]>());
        let (exchange, challenge) = first.challenge(policy.submitters().scram_verifier(&name), &nonce);
        let exchange = exchange.or(policy.submitters().previous_scram_verifier(&name));
        self.progress = SaslState::Proof(exchange, name);
        Ok(AuthOutcome::Challenge(challenge.into_bytes()))
    }

    fn external(&mut self, policy: &PolicySnapshot, wanted: &[u8]) -> Result<AuthOutcome, Fault> {
        let wanted = std::str::from_utf8(wanted);
        let wanted = wanted.map_err(|_| Fault::Malformed("EXTERNAL response is not UTF-8"))?;
        wanted.clone_into(&mut self.user);
        let shown = self.shown.as_ref();
        let found = shown.and_then(|shown| policy.submitters().with_certificate(shown, wanted));
        let name = found.ok_or_else(|| {
            self.reason = "the certificate is not that of one such submitter";
            Fault::Rejected
        })?;
        Ok(AuthOutcome::Accepted(name.to_owned()))
    }

    async fn token(
        &mut self,
        authenticator: &Authenticator,
        policy: &PolicySnapshot,
        message: Result<Bearer, Fault>,
    ) -> Result<AuthOutcome, Fault> {
        let Bearer { name, token } = message?;
        self.user.clone_from(&name);
        let subject = match Box::pin(authenticator.tokens.subject(&token)).await {
            Ok(subject) => Ok(subject),
            Err(TokenRefusal::Invalid(why)) => Err(why),
            Err(TokenRefusal::NoKeys) => {
                self.reason = "the keys of its issuer cannot be fetched";
                return Ok(AuthOutcome::Unavailable);
            }
        };
        let named = subject.and_then(|subject| {
            let account = ServiceAccount::of_subject(&subject.name).filter(|_| subject.is_service_account);
            let submitter = |wanted| {
                if subject.is_service_account {
                    policy.submitters().with_service_account(account.as_ref()?, wanted)
                } else {
                    policy.submitters().with_token(&subject.name, wanted)
                }
            };
            // Mail clients send the user's address as the name, which may differ from the
            // submitter's name. Accept it if the token has it too.
            let found = submitter(&name);
            let found = found.or_else(|| submitter("").filter(|_| subject.has_name(&name)));
            match (found, account) {
                (Some(submitter), account) => Ok((submitter, account)),
                (None, Some(account)) => {
                    self.user = account.to_string();
                    Err("no Submitter names this ServiceAccount, or several do and the client has chosen none")
                }
                (None, None) => Err("it names nobody whom the policy knows by this name"),
            }
        });
        match named {
            Ok((submitter, account)) => {
                self.workload = account;
                Ok(AuthOutcome::Accepted(submitter.to_owned()))
            }
            Err(why) => {
                self.reason = why;
                self.progress = SaslState::Refused;
                Ok(AuthOutcome::Challenge(challenge()))
            }
        }
    }
}

fn refused(fault: Fault) -> AuthOutcome {
    match fault {
        Fault::Malformed(why) => AuthOutcome::Malformed(why),
        Fault::Rejected => AuthOutcome::Rejected,
    }
}
