//! The simulated next hops. A server's final reply depends only on the recipient, so that no
//! recipient can be both delivered and rejected.
use sealane_wire::v1;
use std::collections::BTreeMap;

/// The domain that defers all mail, and the lifetime of that mail.
pub(crate) const EXPIRING_DOMAIN: &str = "gone.example";
pub(crate) const EXPIRING_LIFETIME_MS: u64 = 8000;

/// What a server says about a recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// 250 after the final dot.
    Accepts,
    /// 450.
    Defers,
    /// 550.
    Refuses,
}

impl Verdict {
    /// Returns the outcome that a relay reports for this reply.
    pub(crate) fn outcome(self) -> v1::Outcome {
        match self {
            Self::Accepts => v1::Outcome::Delivered,
            Self::Defers => v1::Outcome::Deferred,
            Self::Refuses => v1::Outcome::Failed,
        }
    }
    /// Returns the SMTP reply.
    pub(crate) fn reply(self) -> v1::Reply {
        let (code, enhanced) = match self {
            Self::Accepts => (250, "2.0.0"),
            Self::Defers => (450, "4.2.1"),
            Self::Refuses => (550, "5.1.1"),
        };
        v1::Reply {
            code,
            enhanced: enhanced.into(),
            text: "simulated".into(),
            remote: "sink".into(),
            origin: v1::reply::Origin::Host.into(),
            ..Default::default()
        }
    }
}

/// The state of all simulated next hops.
#[derive(Debug, Default)]
pub(crate) struct Sink {
    /// Attempts at recipients that are deferred at first.
    asked: BTreeMap<String, u32>,
    /// Whether `hole.example` accepts mail. Until then it defers everything.
    pub(crate) open: bool,
}

impl Sink {
    /// Maps a random number below 100 to a destination domain.
    pub(crate) fn destination(n: u64) -> &'static str {
        match n {
            0..60 => "good.example",
            60..80 => "grey.example",
            80..90 => "unknown.example",
            _ => "hole.example",
        }
    }

    /// Returns the server's reply to an attempt for `mailbox`. `ours` is false for a bounce, which
    /// is always accepted.
    pub(crate) fn ask(&mut self, mailbox: &str, ours: bool) -> Verdict {
        let domain = mailbox.rsplit_once('@').map_or("", |(_, d)| d);
        let times = self.asked.entry(mailbox.to_owned()).or_insert(0);
        *times += 1;
        match domain {
            _ if !ours => Verdict::Accepts,
            "grey.example" if *times == 1 => Verdict::Defers,
            "unknown.example" => Verdict::Refuses,
            EXPIRING_DOMAIN => Verdict::Defers,
            "hole.example" if !self.open => Verdict::Defers,
            _ => Verdict::Accepts,
        }
    }
}
