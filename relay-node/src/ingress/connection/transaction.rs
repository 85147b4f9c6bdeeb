//! Passes MAIL, RCPT, DATA and the content from the session to its [`Transaction`], behind a [`TenantStage`].
use super::{Connection, Disconnect};
use crate::{
    accept::{Client, Refused, RefusedMail, TenantStage, Transaction},
    ingress::{pace::Pace, refusals::path, stream::Stream},
    metrics::Refusal,
};
use bytes::Bytes;
use futures_util::FutureExt;
use sealane_smtp::{
    MailParameters, RcptParameters,
    server::{self, BodyOutcome, Verdict},
};
use sealane_types::{Mailbox, ReversePath};
use std::sync::Arc;
use tokio::time::Instant;

impl Connection {
    pub(super) async fn mail(&mut self, path: ReversePath, parameters: MailParameters) -> Verdict {
        if let Err(refused) = self.check_passwords().and_then(|()| self.check_workload()) {
            return self.refuse(refused);
        }
        let acceptor = self.context.acceptor.clone();
        match TenantStage::mail(acceptor, self.client(), path, parameters).await {
            Ok(transaction) => {
                self.transaction = Some(transaction);
                Verdict::Accept
            }
            Err(refused) => self.refuse(refused),
        }
    }

    pub(super) async fn rcpt(
        &mut self,
        mailbox: Mailbox,
        parameters: &RcptParameters,
        stream: &mut Stream,
    ) -> Result<Verdict, Disconnect> {
        let Some(mut transaction) = self.transaction.take() else {
            return Ok(self.refuse(Refused::no_policy()));
        };
        let checking = transaction.rcpt(mailbox, parameters);
        let checked = self.flush_while_waiting(checking, stream).await;
        self.transaction = Some(transaction);
        Ok(match checked? {
            Ok(()) => Verdict::Accept,
            Err(refusal) => {
                self.refusals.decided_by(refusal.rule);
                self.refuse(refusal.refused)
            }
        })
    }

    /// Awaits `work`. If it has to wait, the client gets the replies to its earlier commands
    /// meanwhile, and the wait does not count towards the client's timeout.
    async fn flush_while_waiting<T>(
        &mut self,
        work: impl Future<Output = T>,
        stream: &mut Stream,
    ) -> Result<T, Disconnect> {
        let mut work = std::pin::pin!(work);
        if let Some(result) = work.as_mut().now_or_never() {
            return Ok(result);
        }
        let ((), result) = tokio::try_join!(self.flush(stream), work.map(Ok))?;
        self.progress.at = Instant::now();
        Ok(result)
    }

    pub(super) async fn data(&mut self) -> Verdict {
        self.pace = Pace::new();
        if self.transaction.as_ref().is_some_and(|stage| stage.transaction().is_own_mail()) {
            self.session.handle(server::Event::OwnMail);
        } else if self.transaction.as_ref().is_some_and(TenantStage::is_undecided) {
            self.session.handle(server::Event::PossiblyOwnMail);
        }
        let begun = match &mut self.transaction {
            Some(transaction) => transaction.data(self.session.protocol()).await,
            None => Err(Refused::no_policy()),
        };
        match begun {
            Ok(()) => Verdict::Accept,
            Err(refused) => self.refuse(refused),
        }
    }

    pub(super) async fn write_content(&mut self, bytes: Bytes, received: Option<&[u8]>) {
        if let Some(transaction) = &mut self.transaction {
            transaction.write(bytes, received).await;
        }
    }

    pub(super) async fn finish(&mut self) -> BodyOutcome {
        let Some(stage) = self.transaction.take() else {
            return Transaction::lost();
        };
        let mut transaction = stage.end().await;
        if let Some(reply) = self.session.bare_cr_refusal() {
            transaction.refuse_unless_own(reply);
        }
        Box::pin(transaction.finish()).await
    }

    /// Ends the transaction after the session has refused its content.
    pub(super) fn abort(&mut self) {
        if let Some(transaction) = self.transaction.take().map(TenantStage::into_transaction) {
            let why = if self.session.is_too_big() { Refusal::Size } else { Refusal::Content };
            if let Some(reply) = self.session.take_content_refusal() {
                transaction.note_refused_message(&reply, why);
            }
            transaction.abort(why);
        }
    }

    /// Describes the client. The description is reused until EHLO, STARTTLS or AUTH changes it.
    fn client(&mut self) -> Arc<Client> {
        let session = &self.session;
        let (submitter, by_network) = match &self.mx_submitter {
            Some(submitter) => submitter.identity(),
            None => (session.submitter(), session.is_by_network()),
        };
        self.client.take_if(|client| {
            client.helo != session.helo()
                || session.tls().is_some_and(|tls| *tls != client.tls)
                || client.submitter.as_deref() != submitter
                || client.by_network != by_network
        });
        let client = self.client.get_or_insert_with(|| {
            Arc::new(Client {
                address: self.peer,
                is_hidden: self.hidden,
                listener: self.listener,
                helo: session.helo().to_owned(),
                tls: session.tls().cloned().unwrap_or_default(),
                certificate: self.certificate.clone(),
                public_certificate: self.public_certificate.clone(),
                submitter: submitter.map(str::to_owned),
                user: self.user.clone(),
                workload: self.login.workload.as_ref().map(ToString::to_string),
                by_network,
                pickup: None,
            })
        });
        client.clone()
    }

    fn refuse(&mut self, refused: Refused) -> Verdict {
        let listener = self.listener.as_str();
        self.refusals.refuse(refused, listener, &self.context.metrics)
    }

    /// Logs the commands that the session has refused since the last call.
    pub(super) fn log_refusals(&mut self) {
        let refused = self.session.take_refused();
        if refused.is_empty() {
            return;
        }
        let sender = self.transaction.as_ref().map(|stage| stage.transaction().reverse_path().to_string());
        let client = self.client();
        // The transaction has recorded its own refusal, which comes first.
        let recorded = usize::from(self.refusals.is_by_transaction());
        for command in refused.iter().skip(recorded) {
            self.note_refused_command(command, &client);
        }
        self.refusals.log(refused, &client, sender, &self.context.metrics);
    }

    /// Records for the search that the session has refused a sender, a recipient or the size of a
    /// first chunk. Commands out of sequence are left out: they follow from an earlier refusal.
    fn note_refused_command(&self, refused: &server::Refused, client: &Client) {
        let command = refused.command.as_str();
        let reply = &refused.reply;
        let reason = match reply.code {
            503 => return,
            552 => Refusal::Size.as_str(),
            _ if refused.in_clear => Refusal::Plaintext.as_str(),
            _ => "protocol",
        };
        if let Some(sender) = path(command, "MAIL") {
            let mail = RefusedMail::new(client, sender, reply, reason);
            self.context.acceptor.refusals.note(&mail);
        } else if let Some(stage) = &self.transaction {
            let transaction = stage.transaction();
            if let Some(mailbox) = path(command, "RCPT") {
                transaction.note_refused_recipient(mailbox.to_owned(), reply, reason, "");
            } else if reply.code == 552 && !stage.has_content() {
                transaction.note_refused_message(reply, Refusal::Size);
            }
        }
    }
}
