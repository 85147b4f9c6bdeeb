//! Streams log entries to one member, and decides when such a stream ends.
use super::{
    ANSWER_DEADLINE, AppendOutcome, Network, append_request, bytes,
    commits::Commits,
    revocable::{Revoker, revocable},
    rpc_error, status_error,
};
use crate::raft::types::TypeConfig;
use futures_util::{StreamExt, stream};
use openraft::{base::BoxStream, errors::RPCError, raft::AppendEntriesRequest};
use sealane_types::GroupId;
use sealane_wire::v1;
use std::{future::ready, time::Duration};
use tokio::sync::watch;

/// Each time this many bytes fit into a stream's largest request, [`ANSWER_DEADLINE`] is added to
/// its timeout.
const BYTES_PER_DEADLINE: usize = 8 << 20;

type Requests = BoxStream<'static, AppendEntriesRequest<TypeConfig>>;

impl Network {
    /// Sends `input` on a new stream, and returns the replies up to the first that is no success.
    pub(super) async fn stream_log(
        &mut self,
        input: Requests,
    ) -> Result<BoxStream<'_, AppendOutcome>, RPCError<TypeConfig>> {
        let to = self.to.clone();
        let sync = self.sync.clone();
        // Only shards delay commit notifications. Group 0 does not, so that a policy takes effect at
        // once.
        let mut commits = (to.group != GroupId::META.0).then(Commits::default);
        let (counter, sent) = watch::channel(Sent::default());
        let (input, _revoker) = revocable(input);
        let requests = input.filter_map(move |r| {
            let request = append_request(&to, &sync, &r);
            let request = match &mut commits {
                Some(commits) => commits.thin(request),
                None => Some(request),
            };
            ready(request.inspect(|request| counter.send_modify(|sent| sent.add(request))))
        });
        let timeout = async {
            tokio::time::sleep(ANSWER_DEADLINE).await;
            let deadline = sent.borrow().deadline();
            tokio::time::sleep(deadline - ANSWER_DEADLINE).await;
        };
        let open = LogStream {
            replies: self.open(requests, timeout).await?,
            network: self,
            sent,
            answered: 0,
            acknowledged: None,
            _revoker,
        };
        Ok(Box::pin(stream::unfold(Some(open), |open| async move {
            let mut open = open?;
            let outcome = open.next().await?;
            let go_on = matches!(outcome, Ok(Ok(_)));
            Some((outcome, go_on.then_some(open)))
        })))
    }
}

/// An open stream of log entries.
struct LogStream<'a> {
    network: &'a mut Network,
    replies: tonic::Streaming<v1::AppendReply>,
    sent: watch::Receiver<Sent>,
    /// The number of replies so far. The timeout runs only while more requests have been sent.
    answered: u64,
    /// The last log index that the member has acknowledged on this stream.
    acknowledged: Option<u64>,
    _revoker: Revoker<Requests>,
}

impl LogStream<'_> {
    /// Returns the next reply, or `None` if the member has ended the stream.
    async fn next(&mut self) -> Option<AppendOutcome> {
        // An error after the last reply of a probe would cancel whatever openraft has begun next.
        let is_complete = self.sent.has_changed().is_err() && self.sent.borrow().requests == self.answered;
        if !is_complete && let Err(reason) = self.may_continue() {
            return Some(Err(reason));
        }
        let reply = tokio::select! {
            biased;
            reply = self.replies.message() => reply.map_err(status_error).transpose()?,
            () = overdue(&mut self.sent, self.answered) => {
                Err(rpc_error("peer owes an answer beyond the deadline"))
            }
        };
        let outcome = reply.and_then(|reply| self.network.answered(reply));
        self.answered += 1;
        if let Ok(Ok(Some(matched))) = &outcome {
            self.acknowledged = Some(matched.index);
        }
        Some(outcome)
    }

    /// Fails if the member must get no more entries on this stream.
    ///
    /// openraft postpones a purge while a stream still needs the entries (`try_purge_log` in its
    /// `ReplicationHandler`), so a slow member would let the log fill the volume. Once the stream
    /// has failed, openraft purges, and then sends a snapshot (`ProgressEntry::next_send`). Only the
    /// member's own acknowledgement ends a stream, after openraft has counted it. Every stream thus
    /// makes progress, even if no snapshot follows.
    fn may_continue(&self) -> Result<(), RPCError<TypeConfig>> {
        let retention = &self.network.retention;
        if self.acknowledged.is_some_and(|at| at < retention.purging()) {
            return Err(rpc_error("the entries that it lacks are being purged"));
        }
        self.network.may_have_log().map_err(status_error)
    }
}

/// Statistics on the requests sent on one append stream.
#[derive(Debug, Default, Clone, Copy)]
struct Sent {
    requests: u64,
    /// The size of the entries in the largest request, in bytes.
    longest: usize,
}

impl Sent {
    fn add(&mut self, request: &v1::AppendRequest) {
        self.requests += 1;
        self.longest = self.longest.max(bytes(request));
    }

    fn deadline(&self) -> Duration {
        let more = u32::try_from(self.longest / BYTES_PER_DEADLINE).unwrap_or(u32::MAX);
        ANSWER_DEADLINE.saturating_mul(more.saturating_add(1))
    }
}

/// Resolves when a request has gone unanswered for its deadline.
async fn overdue(sent: &mut watch::Receiver<Sent>, answered: u64) {
    loop {
        let now = *sent.borrow_and_update();
        if now.requests > answered {
            tokio::time::sleep(now.deadline()).await;
            return;
        }
        if sent.changed().await.is_err() {
            // The request stream ended: the reply stream ends by itself or by keepalive.
            tokio::time::sleep(ANSWER_DEADLINE).await;
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::MAX_MESSAGE;

    #[test]
    fn a_whole_policy_has_longer_than_mail_until_its_answer_is_due() {
        let request = |bytes: usize| v1::AppendRequest {
            entries: vec![v1::LogEntry { header: vec![0; bytes].into(), ..Default::default() }],
            ..Default::default()
        };
        let mut sent = Sent::default();
        sent.add(&request(BYTES_PER_DEADLINE - 1));
        assert_eq!(sent.deadline(), ANSWER_DEADLINE);
        sent.add(&request(MAX_MESSAGE));
        assert_eq!(sent.deadline(), ANSWER_DEADLINE * 9);
        // The large request may still be in transit, so the long timeout stays.
        sent.add(&request(0));
        assert_eq!(sent.deadline(), ANSWER_DEADLINE * 9);
    }
}
