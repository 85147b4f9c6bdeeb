//! Fetches a sample of recent mail that is bounded in size and time.
use super::DAYS;
use sealane_cluster_admin::{CallError, Cluster, MAX_MESSAGES_PER_PAGE};
use sealane_policy::user_key_name;
use sealane_types::DAY_MS;
use sealane_wire::v1;
use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};
use tokio::time::Instant;

/// Maximum number of recipients in a sample.
pub(super) const MAX_RECIPIENTS: usize = 5000;
/// The time after which no further page is asked for.
const DEADLINE: Duration = Duration::from_secs(6);

#[derive(Debug, Default)]
pub(super) struct Sample {
    pub(super) messages: Vec<v1::MessageSummary>,
    pub(super) missing_shards: BTreeSet<u32>,
}

impl Sample {
    /// Returns the canonical addresses of the recipients of submissions, up to [`MAX_RECIPIENTS`].
    pub(super) fn submitted_to(&self) -> Vec<String> {
        let submissions = self.messages.iter().filter(|message| !message.submitter.is_empty());
        let recipients = submissions.flat_map(|message| &message.recipients);
        let addresses: BTreeSet<_> = recipients.filter_map(|to| user_key_name(&to.mailbox)).collect();
        addresses.into_iter().take(MAX_RECIPIENTS).collect()
    }
}

/// Takes a page of each day in turn, so that one busy hour does not fill the sample.
pub(super) async fn take(cluster: &Cluster, now_ms: u64) -> Result<Sample, CallError> {
    let day = |number: u64| v1::ListMessagesRequest {
        filter: Some(v1::MessageFilter {
            since_ms: now_ms.saturating_sub((number + 1) * DAY_MS),
            // Today has no end, because the clocks of relays may be ahead.
            until_ms: if number == 0 { 0 } else { now_ms.saturating_sub(number * DAY_MS) },
            with_reception: true,
            ..Default::default()
        }),
        limit: MAX_MESSAGES_PER_PAGE,
        page_token: String::new(),
    };
    let mut days: VecDeque<_> = (0..DAYS).map(day).collect();
    let mut sample = Sample::default();
    let mut recipients = 0;
    let deadline = Instant::now() + DEADLINE;
    while let Some(mut request) = days.pop_front().filter(|_| recipients < MAX_RECIPIENTS && Instant::now() < deadline)
    {
        let mut page = cluster.list_messages(&request).await?;
        // The cluster's own mail has no client, and passes no rules.
        page.messages.retain(|message| !(message.client.is_empty() && message.submitter.is_empty()));
        // Several recipients may be one alias, so only one of each message is certain to count.
        recipients += page.messages.iter().filter(|message| !message.recipients.is_empty()).count();
        sample.messages.extend(page.messages);
        sample.missing_shards.extend(page.gaps.into_iter().flat_map(|gaps| gaps.missing_shards));
        if !page.next_page_token.is_empty() {
            request.page_token = page.next_page_token;
            days.push_back(request);
        }
    }
    Ok(sample)
}
