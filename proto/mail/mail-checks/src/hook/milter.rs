//! The client side of Sendmail's milter protocol, versions 2 to 6.
//!
//! Each message has a connection of its own. If the milter is asked at RCPT, that connection stays open
//! until the content has arrived. Otherwise, or if it cannot be kept, the whole SMTP transaction is
//! replayed on a new one. So slow SMTP clients can neither exhaust a milter, nor get past it by waiting
//! until it hangs up. [`Conversation`] decides, and [`Exchange`] moves its bytes.
//!
//! The protocol has no specification. The numbers are those of libmilter's `mfdef.h`, and the
//! behaviour follows Postfix's `milter8.c`. The crate miltr-client (0.1.3) is not used: it cannot send
//! macros, does not know progress packets, and collects any number of changes in memory.
mod conversation;
mod exchange;
mod macros;
mod response;
mod step;
#[cfg(test)]
mod tests;

use super::{
    Action, Answer, HookError, Mail, Protocol, Reserve, Sent, Settings,
    socket::{self, Stream},
};
use conversation::{Conversation, Next};
use exchange::{Deadline, Exchange};
use response::Response;
use sealane_runtime::blocking;
use sealane_types::{MilterAddress, Reply};
use std::{mem, sync::Arc, time::Duration};
use step::Step;
use tokio::{
    io::BufReader,
    sync::{OwnedSemaphorePermit, Semaphore},
};

/// The maximum number of connections to one milter that wait for an SMTP client. libmilter has a thread
/// and a file descriptor for each, of which a process usually gets 1024.
const MAX_KEPT_CONNECTIONS: usize = 256;

/// What one transaction has told a milter at RCPT. Dropping it closes the connection.
#[derive(Debug, Default)]
pub struct MilterSession(SessionState);

#[derive(Debug, Default)]
enum SessionState {
    #[default]
    Unconnected,
    /// The milter knows all accepted recipients, and waits for more or for the content.
    Open(Box<Connection>),
    /// The milter has judged the whole message already.
    Decided(Answer),
    /// Further recipients do not wait for the milter again.
    TimedOut,
}

#[derive(Debug)]
struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    conversation: Conversation,
    /// The right to stay open between two questions.
    slot: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
pub(super) struct Milter {
    address: MilterAddress,
    slots: Arc<Semaphore>,
}

impl Milter {
    pub(super) fn new(address: MilterAddress) -> Self {
        let slots = Arc::new(Semaphore::new(MAX_KEPT_CONNECTIONS));
        Self { address, slots }
    }

    /// Returns the reply with which the milter refuses `to`, if it does.
    pub(super) async fn ask_recipient(
        &self,
        settings: &Settings,
        mail: &Mail,
        to: &str,
        is_first: bool,
        MilterSession(state): &mut MilterSession,
    ) -> Result<Option<Reply>, HookError> {
        let mut exchange = Exchange::new(mail, settings);
        let result = loop {
            match mem::take(state) {
                SessionState::Decided(answer) => break Ok(state.decide(answer)),
                SessionState::TimedOut => break Err(HookError::TimedOut),
                SessionState::Open(kept) => match kept.recipient(to, &mut exchange, state).await {
                    Err(HookError::Connection(_)) => {}
                    result => break result,
                },
                SessionState::Unconnected => match self.connect(exchange.deadline).await {
                    Ok(mut new) => {
                        // A connection that has missed a recipient is of no use for the content.
                        new.slot = self.slots.clone().try_acquire_owned().ok().filter(|_| is_first);
                        break new.recipient(to, &mut exchange, state).await;
                    }
                    Err(e) => break Err(e),
                },
            }
        };
        if result == Err(HookError::TimedOut) {
            *state = SessionState::TimedOut;
        }
        result.map_err(|e| self.located(e))
    }

    /// Shows the milter the content of `mail`, and whatever `session` has not told it.
    pub(super) async fn ask(
        &self,
        settings: &Settings,
        mail: &Mail,
        session: MilterSession,
        reserve: &mut Reserve<'_>,
    ) -> Result<Answer, HookError> {
        let mut kept = match session.0 {
            SessionState::Decided(answer) => return Ok(answer),
            SessionState::Open(connection) => Some(connection),
            SessionState::Unconnected | SessionState::TimedOut => None,
        };
        let size = mail.content.as_ref().map_or(0, |content| content.len());
        let mut exchange = Exchange::new(mail, settings).reserving(reserve);
        loop {
            let steps = match blocking::if_large(size, || Step::of_content(mail)) {
                Ok(steps) => steps,
                Err(reply) => return Ok(Answer::refusal(reply)),
            };
            let is_replay = kept.is_none();
            let Connection { stream, mut conversation, .. } = match kept.take() {
                Some(connection) => *connection,
                None => *self.connect(exchange.deadline).await.map_err(|e| self.located(e))?,
            };
            if is_replay {
                mail.original_to.iter().for_each(|to| conversation.add_recipient(to));
            }
            conversation.add_content(steps);
            match exchange.finish(stream, conversation).await {
                Err(HookError::Connection(_)) if !is_replay => {}
                result => return result.map_err(|e| self.located(e)),
            }
        }
    }

    async fn connect(&self, deadline: Deadline) -> Result<Box<Connection>, HookError> {
        let stream = deadline.limit(socket::connect(&self.address)).await?;
        Ok(Box::new(Connection { stream: BufReader::new(stream), conversation: Conversation::new(), slot: None }))
    }

    fn located(&self, error: HookError) -> HookError {
        match error {
            HookError::Connection(cause) => HookError::Connection(format!("{}: {cause}", self.address)),
            other => other,
        }
    }
}

impl Connection {
    /// Asks about `to`, and leaves in `state` what remains of the connection.
    async fn recipient(
        mut self: Box<Self>,
        to: &str,
        exchange: &mut Exchange<'_>,
        state: &mut SessionState,
    ) -> Result<Option<Reply>, HookError> {
        self.conversation.add_recipient(to);
        if let Some(answer) = exchange.run(&mut self.stream, &mut self.conversation).await? {
            return Ok(state.decide(answer));
        }
        let refusal = self.conversation.take_refusal();
        if self.slot.is_some() {
            *state = SessionState::Open(self);
        }
        Ok(refusal)
    }
}

impl SessionState {
    /// Keeps the answer for the message, and returns the refusal that each further recipient gets.
    fn decide(&mut self, answer: Answer) -> Option<Reply> {
        let refusal = match &answer.action {
            Action::Reply(reply) => Some(reply.clone()),
            _ => None,
        };
        *self = Self::Decided(answer);
        refusal
    }
}

/// Returns settings for conversations without a socket.
fn scripted_settings() -> Settings {
    Settings {
        name: String::new(),
        url: String::new(),
        protocol: Protocol::Milter,
        sent: Sent::Content,
        timeout: Duration::from_secs(10),
        fails_open: false,
        edits: true,
        replaces_body: false,
        trust_is_login: true,
        daemon_name: None,
    }
}

/// Runs a conversation about `mail` in which each line of `packets` is a command byte and its data.
pub(crate) fn replay(mail: &Mail, packets: &[u8]) -> Option<()> {
    let mut conversation = Conversation::new();
    let settings = scripted_settings();
    let mut packets = packets.split(|byte| *byte == b'\n');
    let mut recipients = mail.original_to.iter();
    loop {
        match conversation.poll(mail, &settings) {
            Next::Send(_) => {}
            Next::Receive => {
                let (command, data) = packets.next()?.split_first()?;
                let response = Response::parse(*command, data).ok()?;
                conversation.handle(response, mail).ok()?;
            }
            Next::Idle => match recipients.next() {
                Some(to) => conversation.add_recipient(to),
                None => conversation.add_content(Step::of_content(mail).ok()?),
            },
            Next::Done(_) => return Some(()),
        }
    }
}
