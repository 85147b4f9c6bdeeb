//! Questions that every node of the control plane can answer.
use crate::members::{Line, Members};
use anyhow::Context;
use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::time::timeout;

/// For one that goes through the log.
pub(crate) const DECISION: Duration = Duration::from_secs(5);

/// Connects when it is asked for something.
#[derive(Debug, Clone)]
pub(crate) struct AnyNode {
    members: Members,
    /// The node that answered last.
    turn: Arc<AtomicUsize>,
    lines: Arc<Mutex<HashMap<String, Line>>>,
}

impl AnyNode {
    pub(crate) fn new(members: Members) -> Self {
        Self {
            members,
            turn: Arc::default(),
            lines: Arc::default(),
        }
    }

    /// The first node that answers, beginning with the one that did so last.
    pub(crate) async fn ask<T, F>(
        &self,
        patience: Duration,
        call: impl Fn(Line) -> F,
    ) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let all = self.members.addresses();
        let first = self.turn.load(Ordering::Relaxed);
        let mut last = anyhow::anyhow!("no control-plane node is known");
        for n in first..first + all.len() {
            let address = &all[n % all.len()];
            let answer = timeout(patience, call(self.line(address)?)).await;
            match answer.context("no answer") {
                Ok(Ok(reply)) => {
                    self.turn.store(n % all.len(), Ordering::Relaxed);
                    return Ok(reply.into_inner());
                }
                Ok(Err(status)) => last = anyhow::Error::new(status).context(address.clone()),
                Err(e) => last = e.context(address.clone()),
            }
        }
        Err(last)
    }

    fn line(&self, address: &str) -> anyhow::Result<Line> {
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(line) = lines.get(address) {
            return Ok(line.clone());
        }
        let line = self.members.dial(address)?;
        lines.insert(address.to_owned(), line.clone());
        Ok(line)
    }
}
