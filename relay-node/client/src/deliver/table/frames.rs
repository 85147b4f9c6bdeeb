//! Chooses the stream for a frame, and sends hellos and reports.
use super::{Key, Link, MAX_RECIPIENTS_PER_FRAME, Sent, Tables};
use crate::submit::SubmitClient;
use bytes::Bytes;
use sealane_types::NodeId;
use sealane_wire::v1::{self, deliver_request::Frame};
use std::time::Duration;
use tokio::time::Instant;

impl Tables {
    /// Returns the stream to the shard's leader, or else the stream to the node that granted the
    /// lease.
    pub(super) fn link_for(&self, key: Key, submit: &SubmitClient) -> Option<&Link> {
        let leader = submit.leader(key.0.shard()).and_then(|node| self.links.get(&node));
        leader.or_else(|| self.held.get(&key).and_then(|h| self.links.get(&h.from)))
    }

    /// Queues a frame, and returns `false` if the stream is full or gone. The loss is harmless:
    /// reports and renewals are retried, and leases that were not given back expire.
    pub(super) fn send(&mut self, node: NodeId, frame: Frame) -> bool {
        let now = Instant::now();
        let sent_ms = u64::try_from(now.duration_since(self.zero).as_millis()).unwrap_or(0) + 1;
        let request = v1::DeliverRequest { frame: Some(frame), sent_ms };
        self.links.get_mut(&node).is_some_and(|l| {
            let sent = l.frames.try_send(request).is_ok();
            if sent {
                l.last_sent = now;
            }
            sent
        })
    }

    /// Sends every node a new hello, because its content has changed.
    pub(super) fn resend_hellos(&mut self) {
        let nodes: Vec<NodeId> = self.links.keys().copied().collect();
        for node in nodes {
            if let Some(link) = self.links.get_mut(&node) {
                link.hello_sent = false;
            }
            self.send_hello(node);
        }
    }

    /// Sends the node a hello with our source addresses and stopping state, unless it already has
    /// them. If the stream is full, the next scan tries again.
    pub(super) fn send_hello(&mut self, node: NodeId) {
        let news = self.links.get(&node).is_some_and(|l| !l.hello_sent);
        if !news || (self.addresses.is_none() && !self.paused) {
            return;
        }
        let addresses = self.addresses.clone();
        let hello = v1::DeliverHello {
            egress: addresses.map(|addresses| v1::EgressAddresses { addresses }),
            incarnation: self.incarnation,
            stopping: self.paused,
            ..v1::DeliverHello::default()
        };
        if self.send(node, Frame::Hello(hello))
            && let Some(link) = self.links.get_mut(&node)
        {
            link.hello_sent = true;
        }
    }

    /// Converts a `sent_ms` value that a node has echoed into an instant. 0 means none.
    pub(super) fn when(&self, ms: u64) -> Option<Instant> {
        let since_zero = Duration::from_millis(ms.checked_sub(1)?);
        self.zero.checked_add(since_zero)
    }

    /// Resends the report in flight. If there is none, sends up to `MAX_RECIPIENTS_PER_FRAME` queued results.
    pub(super) fn send_report(&mut self, key: Key, submit: &SubmitClient) {
        let Some(over) = self.link_for(key, submit).map(|l| (l.node, l.generation)) else {
            return;
        };
        let Some(held) = self.held.get_mut(&key) else {
            return;
        };
        // A resend must be identical to the original. Otherwise the acknowledgement of the first
        // copy would be taken to cover results that it did not contain.
        let recipients = match held.sent.take() {
            Some(s) => s.report,
            None => {
                let later = held.queued.split_off(held.queued.len().min(MAX_RECIPIENTS_PER_FRAME));
                std::mem::replace(&mut held.queued, later)
            }
        };
        held.sent = Some(Sent { report: recipients.clone(), at: Instant::now(), over });
        let report = v1::Report {
            id: Bytes::copy_from_slice(key.0.as_bytes()),
            epoch: key.1,
            recipients,
            destination: held.destination.clone(),
            trace: held.trace.clone(),
            is_ordinary: held.is_ordinary,
        };
        self.send(over.0, Frame::Report(report));
    }
}
