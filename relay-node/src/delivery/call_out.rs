//! Asks the next hop of a domain whether it would take mail for a mailbox. That is an attempt like
//! any other, with the same route, TLS, login and limits, which ends before the content: MAIL,
//! RCPT, RSET.
use super::{ControlPlane, Courier, Lease, LeaseClock, ledger::Ledger, metrics::OutcomeKind};
use sealane_runtime::panics::{Scope, contain};
use sealane_types::{Mailbox, Reply};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{Instant, timeout},
};

/// For an answer. The client that waits for it gives up after five minutes (RFC 5321 section
/// 4.5.3.2.3), and some sooner.
const PATIENCE: Duration = Duration::from_secs(20);
/// Of the lease that each question pretends to have.
const LEASE: Duration = Duration::from_secs(120);
/// Questions that are being asked, and as many that wait for it. Where there are more, nobody can
/// tell.
const WAITING: usize = 256;

/// What the next hop says of a mailbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Answer {
    /// It would take mail for it.
    Takes,
    /// It never will, in its words.
    Refuses(Reply),
    /// It puts it off, or cannot be asked: why.
    Unknown(String),
    /// It does not answer in time.
    Silent,
}

/// A question on its way.
#[derive(Debug)]
pub(crate) struct Asked {
    pub(crate) mailbox: Mailbox,
    pub(crate) answer: oneshot::Sender<Answer>,
}

/// Asks delivery.
#[derive(Debug, Clone)]
pub(crate) struct CallOuts(mpsc::Sender<Asked>);

impl CallOuts {
    /// With the end that delivery has.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Asked>) {
        let (tx, rx) = mpsc::channel(WAITING);
        (Self(tx), rx)
    }

    /// What the next hop says now.
    ///
    /// # Cancel safety
    /// The question may be asked all the same.
    pub(crate) async fn ask(&self, mailbox: Mailbox) -> Answer {
        let unknown = |why: &str| Answer::Unknown(why.to_owned());
        let (answer, answered) = oneshot::channel();
        if self.0.try_send(Asked { mailbox, answer }).is_err() {
            return unknown("too many recipients are being checked");
        }
        match timeout(PATIENCE, answered).await {
            Ok(answer) => answer.unwrap_or_else(|_| unknown("the relay stops")),
            Err(_) => Answer::Silent,
        }
    }
}

/// Answers until nobody asks any more.
pub(super) async fn answer<C: ControlPlane>(
    courier: Arc<Courier<C>>,
    mut questions: mpsc::Receiver<Asked>,
) {
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = running.join_next() => {}
            asked = questions.recv(), if running.len() < WAITING => {
                let Some(Asked { mailbox, mut answer }) = asked else { return };
                let courier = Arc::clone(&courier);
                running.spawn(async move {
                    // Who asked may have gone.
                    let said = tokio::select! {
                        said = courier.call_out(mailbox) => said,
                        () = answer.closed() => return,
                    };
                    let _ = answer.send(said);
                });
            }
        }
    }
}

impl<C: ControlPlane> Courier<C> {
    /// What the next hop says of this mailbox.
    ///
    /// # Cancel safety
    /// The connection is dropped.
    pub(crate) async fn call_out(&self, mailbox: Mailbox) -> Answer {
        let Some(question) = Lease::question(mailbox, LEASE) else {
            return Answer::Unknown("it has no domain".to_owned());
        };
        let clock = LeaseClock::new(Instant::now(), LEASE);
        let ledger = Ledger::default();
        let attempt = Box::pin(self.attempt(&question, &clock, &ledger));
        let said = match contain(Scope::Delivery, attempt).await {
            Ok(said) => said,
            Err(panicked) => return Answer::Unknown(panicked.to_string()),
        };
        let Some(said) = said.ok().and_then(|mut said| said.pop()) else {
            return Answer::Unknown("no connection was free in time".to_owned());
        };
        match said.kind {
            OutcomeKind::Delivered => Answer::Takes,
            // A policy, often one against mail without a sender (RFC 3463 section 3.8): real mail
            // may pass.
            OutcomeKind::Failed if said.reply.enhanced.is_some_and(|e| e.1 == 7) => Answer::Takes,
            // What we found ourselves, such as a wrong route, is not about the mailbox.
            OutcomeKind::Failed if said.reply.code != 0 => Answer::Refuses(said.reply),
            _ => Answer::Unknown(format!("{} {}", said.remote, said.reply)),
        }
    }
}
