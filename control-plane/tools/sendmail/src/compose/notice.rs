//! The notice that tells root about an account's refused mail. It has no content of those messages.
use super::{Call, Site, Stamp, compose};
use crate::{
    envelope::{Dsn, Message, Refusal, SpoolId, Uid, User},
    failure::Failure,
};

/// Maximum number of refusals that a notice lists. It counts the others.
const MAX_LISTED: usize = 20;

/// The refusals of one account's mail of which root has not been told.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Untold {
    pub(crate) owner: User,
    /// The first refusals, each with the id of its message if that is kept.
    listed: Vec<(Option<SpoolId>, Refusal)>,
    unlisted: usize,
    /// The number of messages for which the spool had no room.
    lost: usize,
}

impl Untold {
    pub(crate) fn new(owner: User) -> Self {
        Self { owner, listed: Vec::new(), unlisted: 0, lost: 0 }
    }

    /// Adds the refusals of one message, which has no `id` if it is lost.
    pub(crate) fn add(&mut self, id: Option<SpoolId>, refusals: &[Refusal]) {
        let (listed, unlisted) = refusals.split_at(refusals.len().min(MAX_LISTED - self.listed.len()));
        self.listed.extend(listed.iter().map(|refusal| (id, refusal.clone())));
        self.unlisted += unlisted.len();
        self.lost += usize::from(id.is_none());
    }
}

pub(crate) fn notice(site: &Site<'_>, stamp: Stamp, untold: &Untold) -> Result<Message, Failure> {
    let Untold { owner, listed, unlisted, lost } = untold;
    let host = site.hostname();
    let fate = if *lost > 0 { "lost" } else { "kept" };
    let mut text = format!(
        "To: root\nSubject: Refused mail is {fate} on {host}\nAuto-Submitted: auto-generated\n\
         MIME-Version: 1.0\nContent-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: 8bit\n\n\
         Mail of the account {} was refused:\n\n",
        owner.name
    );
    for (id, Refusal { recipient, reply }) in listed {
        let id = id.map_or_else(|| "not kept".to_owned(), |id| id.to_string());
        text.extend(["  ", &id, "  ", recipient, ": ", reply, "\n"]);
    }
    if *unlisted > 0 {
        text += &format!("  and {unlisted} more\n");
    }
    if *lost > 0 {
        text += &format!("\nMessages that are lost, because the account's share of the spool had no room: {lost}\n");
    }
    text += &format!(
        "\nKept mail stays on {host}, where mailq lists it. Use one of:\n\n  \
         sendmail --show ID\n  sendmail --retry ID\n  sendmail --delete ID\n\n\
         The next notice about this account comes in an hour at the earliest.\n"
    );
    let root = User { uid: Uid::ROOT, name: "root".to_owned() };
    let call = Call {
        full_name: Some("sendmail".to_owned()),
        reads_recipients: true,
        dsn: Dsn { notify: Some("never".to_owned()), ..Dsn::default() },
        ..Call::default()
    };
    let mut message = compose(site, stamp, &root, &call, text.as_bytes())?.message;
    message.envelope.owner = owner.clone();
    message.envelope.is_notice = true;
    // A fault of the aliases must not keep the notice itself in the spool.
    message.envelope.refused.clear();
    Ok(message)
}
