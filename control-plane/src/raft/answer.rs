//! The state machine's answer to a committed command, as the type that its proposer expects.
use super::Committed;
use sealane_wire::v1::{self, command_reply::Result as Answer};
use tonic::Status;

/// The answer is missing, or is not one that the command can have.
#[derive(Debug, thiserror::Error)]
#[error("unexpected answer of the state machine")]
pub(crate) struct UnexpectedAnswer;

impl From<UnexpectedAnswer> for Status {
    fn from(error: UnexpectedAnswer) -> Self {
        Self::internal(error.to_string())
    }
}

/// The content of a variant of [`Answer`], or `Answer` itself for a command that has several.
pub(crate) trait FromAnswer: Sized {
    /// Returns `None` for another variant.
    fn from_answer(answer: Answer) -> Option<Self>;
}

impl FromAnswer for Answer {
    fn from_answer(answer: Answer) -> Option<Self> {
        Some(answer)
    }
}

macro_rules! from_answer {
    ($($content:ty: $variant:pat => $value:expr,)*) => {$(
        impl FromAnswer for $content {
            fn from_answer(answer: Answer) -> Option<Self> {
                match answer {
                    $variant => Some($value),
                    _ => None,
                }
            }
        }
    )*};
}

from_answer! {
    v1::AcmeRecord: Answer::Acme(record) => *record,
    v1::Audited: Answer::Audited(audited) => audited,
    v1::CertifiedRecord: Answer::Certified(record) => *record,
    v1::Counted: Answer::Counted(counted) => counted,
    v1::DestinationsChanged: Answer::Destinations(changed) => changed,
    v1::Enqueued: Answer::Enqueued(enqueued) => enqueued,
    v1::NodeAllocated: Answer::Node(node) => node,
    v1::PickupReply: Answer::Pickup(reply) => *reply,
    v1::RecipientLetters: Answer::Letters(letters) => letters,
    v1::RefreshTokenRecord: Answer::RefreshToken(record) => *record,
    v1::RestoreRecord: Answer::Restore(record) => *record,
    v1::StsPolicyKept: Answer::StsPolicy(kept) => kept,
    v1::SuppressionsChanged: Answer::Suppressions(changed) => changed,
    v1::TakeTlsReportReply: Answer::TakenReport(reply) => reply,
    v1::ThrottleReply: Answer::Throttle(reply) => reply,
    v1::TraceKeyRecord: Answer::TraceKey(key) => key,
}

impl Committed {
    /// Returns the answer to a command that the state machine is not expected to refuse.
    pub(crate) fn answer<T: FromAnswer>(self) -> Result<T, UnexpectedAnswer> {
        self.reply.result.and_then(T::from_answer).ok_or(UnexpectedAnswer)
    }

    /// Returns the answer, or the status into which `refused` converts a refusal.
    pub(crate) fn answer_or<T: FromAnswer>(self, refused: fn(v1::Refused) -> Status) -> Result<T, Status> {
        match self.reply.result {
            Some(Answer::Refused(why)) => Err(refused(why)),
            _ => Ok(self.answer()?),
        }
    }
}
