//! Limits and deadlines of delivery.
use sealane_runtime::config::{ConfigError, ConfigSpan};
use serde::Deserialize;
use std::time::Duration;

/// See [`DeliveryOptions::leases`].
const LEASES_PER_CREDIT: u32 = 4;

/// `delivery:` of the configuration. Deadlines of RFC 5321 section 4.5.3.2: a peer that is slow to
/// begin is busy, or wants to know who is patient.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct DeliveryOptions {
    /// Messages on their way at once, without slow ones. Default 100.
    pub credits: u32,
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
            credits: 100,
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
    /// Leases that each control-plane node may give this relay, without slow ones.
    ///
    /// A lease counts from before its commit until after the commit of its outcome, which is far
    /// longer than its delivery. New mail that finds no credit needs a second log entry for its
    /// lease. That makes a busy cluster a quarter slower.
    pub fn leases(&self) -> u32 {
        self.credits.saturating_mul(LEASES_PER_CREDIT)
    }

    /// Names the first wrong field.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.credits == 0 || self.credits > 10_000 {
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
