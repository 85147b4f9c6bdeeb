//! Moves the bytes of a [`Conversation`], within a deadline.
use super::{
    conversation::{Conversation, Next},
    response::Response,
    step::ABORT_AND_QUIT,
};
use crate::hook::{Answer, HookError, Mail, Reserve, Settings, changes::MAX_CHANGE_BYTES};
use std::{io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::{Instant, timeout_at},
};

/// How far progress packets can extend a conversation. The SMTP client waits ten minutes for the
/// reply (RFC 5321 section 4.5.3.2.6), in which other hooks and the queue need their turn too.
pub(super) const MAX_DURATION: Duration = Duration::from_secs(120);

/// One question to a milter: about a recipient, or about the message.
pub(super) struct Exchange<'a> {
    mail: &'a Mail,
    settings: &'a Settings,
    pub(super) deadline: Deadline,
    /// `None` unless the milter may send a new body.
    reserve: Option<&'a mut Reserve<'a>>,
    /// The size of the new body so far, in bytes.
    body_bytes: usize,
}

impl<'a> Exchange<'a> {
    /// Starts the milter's timeout, which each progress packet restarts.
    pub(super) fn new(mail: &'a Mail, settings: &'a Settings) -> Self {
        Self { mail, settings, deadline: Deadline::new(settings.timeout), reserve: None, body_bytes: 0 }
    }

    /// Takes a new body into memory from `reserve`, if the settings allow one.
    pub(super) fn reserving(self, reserve: &'a mut Reserve<'a>) -> Self {
        let reserve = self.settings.replaces_body.then_some(reserve);
        Self { reserve, ..self }
    }

    /// Runs the conversation until it ends with an answer, or has no more steps for now.
    pub(super) async fn run(
        &mut self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        conversation: &mut Conversation,
    ) -> Result<Option<Answer>, HookError> {
        self.body_bytes = 0;
        loop {
            let deadline = self.deadline;
            match conversation.poll(self.mail, self.settings) {
                Next::Send(bytes) => deadline.limit(stream.write_all(&bytes)).await?,
                Next::Receive => match deadline.limit(self.receive(stream)).await?? {
                    Response::Progress => self.deadline.extend(),
                    response => conversation.handle(response, self.mail)?,
                },
                Next::Idle => return Ok(None),
                Next::Done(answer) => {
                    // The answer stands even if the milter has closed the connection already.
                    let _ = deadline.limit(stream.write_all(ABORT_AND_QUIT)).await;
                    return Ok(Some(answer));
                }
            }
        }
    }

    /// Runs a conversation that has its content to the end.
    pub(super) async fn finish(
        &mut self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        mut conversation: Conversation,
    ) -> Result<Answer, HookError> {
        match self.run(&mut stream, &mut conversation).await {
            Ok(answer) => Ok(answer.expect("a complete conversation is never idle")),
            Err(e) => conversation.answer_after_failure().ok_or(e),
        }
    }

    /// Reads one packet: its length in four bytes, a command byte, and the command's data.
    async fn receive(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Result<Response, HookError>> {
        let length = usize::try_from(stream.read_u32().await?).unwrap_or(usize::MAX);
        let Some(length) = length.checked_sub(1) else {
            return Ok(Err(HookError::Answer("an empty packet".to_owned())));
        };
        let command = stream.read_u8().await?;
        let is_kept = match (command, &mut self.reserve) {
            (b'b', Some(reserve)) => {
                self.body_bytes = self.body_bytes.saturating_add(length);
                // This is no failure of the milter, under which the original body might pass.
                if let Err(reply) = reserve(self.body_bytes) {
                    return Ok(Ok(Response::Refuse(reply)));
                }
                true
            }
            (b'b', None) => false,
            _ => length <= MAX_CHANGE_BYTES,
        };
        let mut data = stream.take(length as u64);
        let response = if is_kept {
            let mut bytes = Vec::new();
            data.read_to_end(&mut bytes).await?;
            Response::parse(command, &bytes)
        } else {
            let response = Response::skipped(command);
            if response.is_err() {
                return Ok(response);
            }
            tokio::io::copy(&mut data, &mut tokio::io::sink()).await?;
            response
        };
        if data.limit() > 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(response)
    }
}

/// The time by which the milter has to give its answer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Deadline {
    at: Instant,
    latest: Instant,
    timeout: Duration,
}

impl Deadline {
    fn new(timeout: Duration) -> Self {
        let now = Instant::now();
        Self { at: now + timeout, latest: now + MAX_DURATION, timeout }
    }

    fn extend(&mut self) {
        self.at = self.latest.min(Instant::now() + self.timeout);
    }

    pub(super) async fn limit<T>(&self, work: impl Future<Output = io::Result<T>>) -> Result<T, HookError> {
        // `timeout_at` does not interrupt work that is always ready, such as a flood of packets.
        if Instant::now() >= self.at {
            return Err(HookError::TimedOut);
        }
        let result = timeout_at(self.at, work).await;
        result.map_err(|_| HookError::TimedOut)?.map_err(|e| {
            HookError::Connection(match e.kind() {
                io::ErrorKind::UnexpectedEof => "the milter closed the connection".to_owned(),
                _ => e.to_string(),
            })
        })
    }
}
