//! The human-readable output of `policy explain`.
use super::{Delivery, Explanation, Leaving, NextHop};
use std::fmt;

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "listener   {}", self.listener)?;
        match (&self.submitter, self.by_network) {
            (Some(name), true) => write!(f, ", client is {name} by its network")?,
            (Some(name), false) => write!(f, ", client logs in as {name}")?,
            (None, _) => {}
        }
        match &self.refused {
            Some(reply) => write!(f, "\nrefused    {reply}")?,
            None => write!(f, "\naccepted")?,
        }
        let by = match (self.decided_by.document.as_str(), self.because) {
            ("", Some(_)) => String::new(),
            _ => self.decided_by.to_string(),
        };
        let because = self.because.unwrap_or_default();
        let between = if by.is_empty() || because.is_empty() { "" } else { ": " };
        write!(f, "\nbecause    {by}{between}{because}")?;
        if let Some(rule) = &self.rule {
            write!(f, "\nrule       {rule}")?;
        }
        for rule in &self.content_rules {
            write!(f, "\ncontent    has to meet {rule}")?;
        }
        if let Some(by) = &self.proof_manifest {
            write!(f, "\nproof      names subject and attachments ({by})")?;
        }
        if let Some(by) = &self.bulk {
            write!(f, "\npriority   bulk ({by})")?;
        }
        for step in &self.flow {
            write!(f, "\nflow       {}: {}", step.rule, step.actions.join("; "))?;
        }
        for webhook in &self.webhooks {
            write!(f, "\nevents     go to {webhook}")?;
        }
        for what in &self.not_asked {
            write!(f, "\nnot asked  {what}")?;
        }
        self.deliveries.iter().try_for_each(|d| write!(f, "\n\n{d}"))
    }
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "to         {}", self.mailbox)?;
        if let Some(alias) = &self.alias {
            write!(f, " ({alias})")?;
        }
        if let Some(rule) = &self.copy {
            write!(f, ", as a copy ({rule})")?;
        }
        if let Some(domain) = &self.srs_domain {
            match domain.as_str() {
                "" => write!(f, "\nsender     <>, so that SPF does not vouch for the From field")?,
                domain => write!(f, "\nsender     an SRS address in {domain}")?,
            }
        }
        if let Some(owed) = &self.protection {
            let encryption = format!("encryption {}", owed.encryption);
            let encryption = Some(&*encryption).filter(|_| owed.encryption != "never");
            let both: Vec<_> = encryption.into_iter().chain(owed.signature.then_some("signed")).collect();
            write!(f, "\nprotection {} ({})", both.join(", "), owed.document)?;
        }
        if let Some(setting) = &self.pickup {
            write!(f, "\npick-up    unless a key is found to encrypt it ({setting})")?;
        }
        let is_owed = self.protection.as_ref().is_some_and(|owed| owed.encryption != "never");
        match self.leaves {
            None | Some(Leaving::Unknown) => {}
            Some(Leaving::InClear) if !is_owed => {}
            Some(leaving) => write!(f, "\nleaves     {}", leaving.words())?,
        }
        if let Some(setting) = &self.utf8_header {
            write!(f, "\nSMTPUTF8   not required for the header ({setting})")?;
        }
        let domain = self.mailbox.rsplit('@').next().unwrap_or_default();
        for (n, hop) in self.next_hops.iter().enumerate() {
            match n {
                0 => write!(f, "\nnext hop   {} ({})", hop.describe(domain), self.route)?,
                _ => write!(f, "\nthen       {}", hop.describe(domain))?,
            }
            if hop.tls_level == NextHop::UNIX_SOCKET {
                write!(f, "\nTLS        not used on a Unix socket")?;
                continue;
            }
            write!(f, "\nTLS        {}", hop.tls_level)?;
            if !self.tls_names.is_empty() {
                write!(f, " for {}", self.tls_names.join(", "))?;
            }
            write!(f, " ({})", self.tls)?;
        }
        write!(
            f,
            "\nretries    after {}; returned after {}, or after {} if TLS fails ({})",
            self.delays.join(", "),
            self.lifetime,
            self.tls_lifetime,
            self.retry
        )?;
        write!(f, "\nlimits     {} connections, {} messages on each", self.connections, self.messages_per_connection)?;
        if let Some(n) = self.messages_per_minute {
            write!(f, ", {n} messages a minute")?;
        }
        if let Some(n) = self.connections_per_minute {
            write!(f, ", {n} new connections a minute")?;
        }
        write!(f, " ({})", self.limits)
    }
}
