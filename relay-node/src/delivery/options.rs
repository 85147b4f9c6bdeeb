//! Limits and deadlines of delivery.
use sealane_runtime::config::{ConfigError, ConfigSpan};
use serde::Deserialize;
use std::time::Duration;

const DEFAULT_CREDITS: u32 = 100;
/// What takes longer has met a host that stalls.
pub(super) const STALLED: Duration = Duration::from_secs(10);
/// A message that takes longer mostly waits for its host, which costs the relay nothing.
const WAITING: Duration = Duration::from_millis(100);
/// See [`DeliveryOptions::leases`].
const LEASES_PER_CREDIT: u32 = 4;

/// `delivery:` of the configuration. Deadlines of RFC 5321 section 4.5.3.2: a peer that is slow to
/// begin is busy, or wants to know who is patient.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct DeliveryOptions {
    /// Messages on their way at once, without slow ones: see [`Self::slow_message`]. Default 100.
    pub credits: Option<u32>,
    /// TCP connection to one address. Default 30 s.
    pub connect_timeout: ConfigSpan,
    /// TLS handshake. Default 30 s.
    pub tls_timeout: ConfigSpan,
    /// Greeting. Default 5 min.
    pub greeting_timeout: ConfigSpan,
    /// Replies to EHLO, STARTTLS, AUTH, RSET and QUIT. Default 5 min.
    pub command_timeout: ConfigSpan,
    /// Replies to MAIL and RCPT. Default 5 min.
    pub envelope_timeout: ConfigSpan,
    /// Reply to DATA. Default 2 min.
    pub data_timeout: ConfigSpan,
    /// One block of the content to be taken by the peer, or to come from the queue. Default 3 min.
    pub block_timeout: ConfigSpan,
    /// Reply to the final dot. Default 10 min.
    pub final_timeout: ConfigSpan,
    /// How long a connection waits for the next message. Default 10 s.
    pub idle: ConfigSpan,
    /// The final dot is not sent when less than this is left of the lease. Default 2 s.
    pub lease_margin: ConfigSpan,
}

impl Default for DeliveryOptions {
    fn default() -> Self {
        let seconds = |s| ConfigSpan(Duration::from_secs(s));
        Self {
            credits: None,
            connect_timeout: seconds(30),
            tls_timeout: seconds(30),
            greeting_timeout: seconds(300),
            command_timeout: seconds(300),
            envelope_timeout: seconds(300),
            data_timeout: seconds(120),
            block_timeout: seconds(180),
            final_timeout: seconds(600),
            idle: seconds(10),
            lease_margin: seconds(2),
        }
    }
}

impl DeliveryOptions {
    /// Messages on their way at once, without slow ones.
    pub fn credits(&self) -> u32 {
        self.credits.unwrap_or(DEFAULT_CREDITS)
    }

    /// A message that takes longer lets another one run beside it.
    ///
    /// By default the number at once so grows with the time that hosts take, up to the leases. A
    /// number that the operator chose holds unless hosts stall.
    pub fn slow_message(&self) -> Duration {
        self.credits.map_or(WAITING, |_| STALLED)
    }

    /// Leases that each control-plane node may give this relay, without slow ones.
    ///
    /// A lease counts from before its commit until after the commit of its outcome, which is far
    /// longer than its delivery. New mail that finds no credit needs a second log entry for its
    /// lease. That makes a busy cluster a quarter slower.
    pub fn leases(&self) -> u32 {
        self.credits().saturating_mul(LEASES_PER_CREDIT)
    }

    /// Names the first wrong field.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if !(1..=10_000).contains(&self.credits()) {
            return Err(ConfigError::field("delivery.credits", "needs 1 to 10000"));
        }
        for (name, span) in [
            ("delivery.connectTimeout", self.connect_timeout),
            ("delivery.tlsTimeout", self.tls_timeout),
            ("delivery.greetingTimeout", self.greeting_timeout),
            ("delivery.commandTimeout", self.command_timeout),
            ("delivery.envelopeTimeout", self.envelope_timeout),
            ("delivery.dataTimeout", self.data_timeout),
            ("delivery.blockTimeout", self.block_timeout),
            ("delivery.finalTimeout", self.final_timeout),
        ] {
            if span.0.is_zero() {
                return Err(ConfigError::field(name, "must not be 0"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_credits_adapt_to_hosts_that_take_a_second() {
        let second = Duration::from_secs(1);
        let mut options = DeliveryOptions::default();
        assert!(options.slow_message() < second);
        options.credits = Some(options.credits());
        assert!(options.slow_message() > second);
    }

    #[test]
    fn peers_have_the_time_of_rfc_5321_section_4_5_3_2() {
        let o = DeliveryOptions::default();
        let minutes = [
            (o.greeting_timeout, 5),
            (o.envelope_timeout, 5),
            (o.data_timeout, 2),
            (o.block_timeout, 3),
            (o.final_timeout, 10),
        ];
        for (n, (time, least)) in minutes.into_iter().enumerate() {
            assert!(time.0 >= Duration::from_secs(60 * least), "number {n}");
        }
    }
}
