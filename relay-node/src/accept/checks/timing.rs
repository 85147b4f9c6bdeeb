//! Validates the requested release time (FUTURERELEASE, RFC 4865) and delivery deadline (DELIVERBY,
//! RFC 2852).
use super::check::{Check, Context, Message, Verdict};
use crate::{accept::Refused, metrics::Refusal};
use jiff::Timestamp;
use sealane_runtime::world;
use sealane_smtp::{Hold, MailParameters, server::Event};
use sealane_types::Reply;
use sealane_wire::v1;

/// The longest time for which a submission may be held, in seconds: 30 days.
const MAX_HOLD_SECONDS: u32 = 30 * 86_400;

/// The delivery deadline and the release time of a message, both in milliseconds since the Unix
/// epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Timing {
    deliver_by: Option<v1::DeliverBy>,
    /// The release time, or 0 for immediate delivery.
    release_at_ms: u64,
}

/// Returns the event that makes a session offer FUTURERELEASE, with the limits as of `now_ms`.
pub(crate) fn offer(now_ms: u64) -> Event {
    let until = now_ms / 1000 + u64::from(MAX_HOLD_SECONDS);
    let until = i64::try_from(until).ok();
    let until = until.and_then(|seconds| Timestamp::from_second(seconds).ok());
    Event::FutureRelease(MAX_HOLD_SECONDS, until.unwrap_or_default().to_string())
}

fn refused(text: String) -> Refused {
    Refused { reply: Reply::new(501, (5, 5, 4), text), why: Refusal::Sender }
}

impl Check for Timing {
    async fn mail(&mut self, cx: Context<'_>) -> Result<(), Refused> {
        *self = Self::new(&cx.envelope.parameters, world::now_ms())?;
        Ok(())
    }

    async fn finish(&mut self, _: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        message.envelope.deliver_by = self.deliver_by;
        message.envelope.release_at_ms = self.release_at_ms;
        Ok(Verdict::Accept)
    }
}

impl Timing {
    /// Converts the parameters of a MAIL command received at `now_ms` to absolute times, and
    /// validates them.
    fn new(asked: &MailParameters, now_ms: u64) -> Result<Self, Refused> {
        let after = |seconds: u32| now_ms.saturating_add(u64::from(seconds) * 1000);
        let release_at_ms = match asked.hold {
            Some(Hold::For(seconds)) => after(seconds),
            Some(Hold::Until(at)) if at > now_ms => at,
            Some(Hold::Until(_)) | None => 0,
        };
        if release_at_ms > after(MAX_HOLD_SECONDS) {
            let text = format!("A message is held for {MAX_HOLD_SECONDS} seconds at most");
            return Err(refused(text));
        }
        let deliver_by = asked.by.map(|by| v1::DeliverBy {
            at_ms: now_ms.saturating_add_signed(by.seconds.saturating_mul(1000)),
            notify: by.notify,
            trace: by.trace,
        });
        // The delivery deadline must be later than the release time (RFC 4865 section 5.2.2).
        if release_at_ms > 0 && deliver_by.is_some_and(|by| by.at_ms <= release_at_ms) {
            let text = "The time for the delivery (BY) is over before the message is released";
            return Err(refused(text.to_owned()));
        }
        Ok(Self { deliver_by, release_at_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_smtp::DeliverBy;

    const NOW: u64 = 1_798_135_200_000;

    #[test]
    fn rfc4865_4_2_a_hold_has_a_limit_and_ends_before_the_time_for_the_delivery() {
        let longest = u64::from(MAX_HOLD_SECONDS) * 1000;
        let by = |seconds| DeliverBy { seconds, notify: false, trace: true };
        for (hold, by, expected) in [
            (None, None, Some((0, None))),
            (Some(Hold::For(60)), None, Some((NOW + 60_000, None))),
            (Some(Hold::For(MAX_HOLD_SECONDS)), None, Some((NOW + longest, None))),
            (Some(Hold::For(MAX_HOLD_SECONDS + 1)), None, None),
            (Some(Hold::Until(NOW + 1)), None, Some((NOW + 1, None))),
            (Some(Hold::Until(NOW + longest + 1)), None, None),
            (Some(Hold::Until(NOW - 1)), None, Some((0, None))),
            (None, Some(by(60)), Some((0, Some(NOW + 60_000)))),
            (Some(Hold::For(59)), Some(by(60)), Some((NOW + 59_000, Some(NOW + 60_000)))),
            (Some(Hold::For(60)), Some(by(60)), None),
        ] {
            let asked = MailParameters { hold, by, ..Default::default() };
            let timing = Timing::new(&asked, NOW).ok();
            let found = timing.map(|t| (t.release_at_ms, t.deliver_by.map(|by| by.at_ms)));
            assert_eq!(found, expected, "{hold:?} {by:?}");
        }
        let until = "2027-01-23T18:00:00Z".to_owned();
        assert_eq!(offer(NOW), Event::FutureRelease(2_592_000, until));
    }
}
