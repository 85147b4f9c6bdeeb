//! The exchange with a milter about one message, as a state machine without I/O.
use super::{
    macros::Macros,
    response::{Position, Response},
    step::{MAX_DATA_BYTES, Options, Step, push_packet},
};
use crate::hook::{
    Action, Answer, HookError, Mail, Settings,
    changes::{Changes, Operation, Value},
    rejection,
};
use sealane_types::{Reply, sanitize};
use std::{collections::VecDeque, mem};

const OLDEST_VERSION: u32 = 2;
const VERSION: u32 = 6;
/// All `SMFIF_` actions. We offer even those that we do not carry out, because libmilter gives up if
/// one is missing, and many milters declare actions that they never take.
const ACTIONS: u32 = 0x1ff;
/// All `SMFIP_` flags of version 6, except those for larger packets.
const FLAGS: u32 = 0x1f_ffff;

/// What the driver has to do next.
#[derive(Debug)]
pub(super) enum Next {
    Send(Vec<u8>),
    /// Read a packet, and pass it to [`Conversation::handle`].
    Receive,
    /// All steps so far are answered, and the content has yet to be added.
    Idle,
    Done(Answer),
}

#[derive(Debug)]
enum State {
    Negotiating,
    Sending,
    /// The response to this step is due.
    Waiting(Step),
    Done(Answer),
}

#[derive(Debug)]
pub(super) struct Conversation {
    state: State,
    /// The steps that have not been sent.
    steps: VecDeque<Step>,
    /// Whether the steps of the content have been added.
    is_complete: bool,
    /// The command of the steps of which the milter wants no more.
    skipped: Option<u8>,
    out: Vec<u8>,
    options: Options,
    macros: Box<Macros>,
    /// The refusal of a recipient. Unless it is taken, the whole message gets it.
    refused_recipient: Option<Reply>,
    quarantine: Option<String>,
    changes: Changes,
}

impl Conversation {
    /// Begins a conversation with the steps up to MAIL.
    pub(super) fn new() -> Self {
        let mut out = Vec::new();
        let offer = [VERSION, ACTIONS, FLAGS].map(u32::to_be_bytes);
        push_packet(b'O', offer.as_flattened(), &mut out);
        Self {
            state: State::Negotiating,
            steps: [Step::Connect, Step::Helo, Step::Mail].into(),
            is_complete: false,
            skipped: None,
            out,
            options: Options::default(),
            macros: Box::default(),
            refused_recipient: None,
            quarantine: None,
            changes: Changes::default(),
        }
    }

    pub(super) fn add_recipient(&mut self, to: &str) {
        self.steps.push_back(Step::Rcpt(to.to_owned()));
    }

    /// Adds the last steps, which come from [`Step::of_content`].
    pub(super) fn add_content(&mut self, steps: Vec<Step>) {
        self.steps.extend(steps);
        self.is_complete = true;
    }

    /// Takes the refusal of the last recipient, which then does not concern the message.
    pub(super) fn take_refusal(&mut self) -> Option<Reply> {
        self.refused_recipient.take()
    }

    /// Returns what to do next. The conversation is over after [`Next::Done`].
    pub(super) fn poll(&mut self, mail: &Mail, settings: &Settings) -> Next {
        // Steps that need no response are sent together, about one packet's worth at a time.
        while matches!(self.state, State::Sending) && self.out.len() < MAX_DATA_BYTES {
            self.state = match self.steps.pop_front() {
                Some(Step::Data) if self.refused_recipient.is_some() => self.accepted(),
                Some(step) => self.send(step, mail, settings),
                None if self.is_complete => self.accepted(),
                None => break,
            };
        }
        match mem::replace(&mut self.state, State::Sending) {
            State::Done(answer) => return Next::Done(answer),
            State::Sending if self.out.is_empty() => return Next::Idle,
            state => self.state = state,
        }
        if self.out.is_empty() { Next::Receive } else { Next::Send(mem::take(&mut self.out)) }
    }

    fn send(&mut self, step: Step, mail: &Mail, settings: &Settings) -> State {
        if !step.is_known(self.options) || self.skipped == Some(step.command()) {
            return State::Sending;
        }
        // A milter gets the macros even of the steps that it omits, to read them at a later one.
        self.macros.write(&step, mail, settings, &mut self.out);
        if step.is_wanted(self.options) {
            step.write(mail, self.options, &mut self.out);
            if step.has_response(self.options) {
                return State::Waiting(step);
            }
        }
        State::Sending
    }

    pub(super) fn handle(&mut self, response: Response, mail: &Mail) -> Result<(), HookError> {
        self.state = match (mem::replace(&mut self.state, State::Sending), response) {
            (state, Response::Progress) => state,
            (State::Negotiating, Response::Negotiated(options, macros)) => {
                if options.version < OLDEST_VERSION {
                    let why = format!("milter protocol version {} is too old", options.version);
                    return Err(HookError::Answer(why));
                }
                self.options = options;
                self.macros = macros;
                State::Sending
            }
            (State::Waiting(_), Response::Continue) => State::Sending,
            (State::Waiting(step), Response::Skip) => {
                self.skipped = Some(step.command());
                State::Sending
            }
            (State::Waiting(_), Response::Accept) => self.accepted(),
            (State::Waiting(Step::Rcpt(to)), Response::Refuse(reply)) => {
                self.refuse_recipient(&to, reply, mail);
                State::Sending
            }
            (State::Waiting(_), Response::Refuse(reply)) => State::Done(Answer::refusal(reply)),
            // Other servers drop the message after a 250. We never lose accepted mail (INV-5).
            (State::Waiting(_), Response::Discard) => State::Done(Answer::refusal(rejection(""))),
            (state @ State::Waiting(_), Response::Quarantine(reason)) => {
                self.quarantine = Some(reason);
                state
            }
            (state @ State::Waiting(Step::EndOfMessage), Response::Header(at, name, value)) => {
                self.change_header(at, &name, value);
                state
            }
            (state @ State::Waiting(Step::EndOfMessage), Response::Unsupported(request)) => {
                self.changes.refuse(request);
                state
            }
            (state @ State::Waiting(Step::EndOfMessage), Response::Body(chunk)) => {
                self.changes.push_body(&chunk);
                state
            }
            _ => return Err(HookError::Answer("a milter packet out of turn".to_owned())),
        };
        Ok(())
    }

    /// Returns the refusal or quarantine that the milter gave before it failed, if any. Its header
    /// changes may be incomplete, so they are dropped.
    pub(super) fn answer_after_failure(self) -> Option<Answer> {
        if let Some(reply) = self.refused_recipient {
            return Some(Answer::refusal(reply));
        }
        Some(Answer { action: Action::Hold, text: self.quarantine?, score: None, changes: Changes::default() })
    }

    /// Records the refusal of a recipient. In a replay the client has been told that it is accepted. The
    /// other recipients are still sent, so that a milter that greylists sees them all in one attempt.
    /// A rejection takes precedence over a deferral, because no retry could succeed.
    fn refuse_recipient(&mut self, to: &str, mut reply: Reply, mail: &Mail) {
        let earlier = self.refused_recipient.as_ref();
        if earlier.is_some_and(|earlier| earlier.is_permanent() || !reply.is_permanent()) {
            return;
        }
        if self.is_complete && mail.original_to.len() > 1 {
            let to = sanitize(to.as_bytes(), 256);
            let note = format!("\nBecause of <{to}>, the message is accepted for no recipient");
            reply.text.push_str(&note);
        }
        self.refused_recipient = Some(reply);
    }

    fn change_header(&mut self, position: Position, name: &str, value: Vec<u8>) {
        let is_empty = value.is_empty();
        let value = if self.options.keeps_leading_space() { Value::Raw(value) } else { Value::after_space(&value) };
        let operation = match position {
            Position::End => Operation::Append(value),
            Position::Index(index) => Operation::Insert(index, value),
            Position::Existing(nth) if is_empty => Operation::Remove(nth.max(1)),
            Position::Existing(nth) => Operation::Replace(nth.max(1), value),
        };
        self.changes.push(name, operation);
    }

    /// Returns the final state when the milter has nothing against the message as a whole.
    fn accepted(&mut self) -> State {
        let (action, text) = match (self.refused_recipient.take(), self.quarantine.take()) {
            (Some(reply), _) => return State::Done(Answer::refusal(reply)),
            (None, Some(reason)) => (Action::Hold, reason),
            (None, None) => (Action::Accept, String::new()),
        };
        State::Done(Answer { action, text, score: None, changes: mem::take(&mut self.changes) })
    }
}
