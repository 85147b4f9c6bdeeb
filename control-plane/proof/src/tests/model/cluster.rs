//! Group 0 with one letter, and the log entries that relays and the queue write for each event.
use super::facts::{Event, Facts, Fate, LATEST_HOURS, PERIOD_HOURS, Story, Way};
use crate::{
    Receipt,
    tests::fixture::{self, MESSAGE, NOW, id, secret},
};
use prost::Message;
use sealane_evidence::{certified::Offer, statement};
use sealane_state_machine::{
    MemoryTables, evidence,
    letters::{self, certified},
};
use sealane_types::GroupId;
use sealane_wire::{
    gates,
    v1::{
        self, LetterMailKind as Mail, LetterStep, LetterStepKind as Kind, PickupAction, PickupKind, command::Op,
        command_reply::Result as Answer, pickup_op::Step, recipient_record::State,
    },
};
use std::sync::LazyLock;

const HOUR_MS: u64 = 3_600_000;
const LINK: &[u8] = &[3; 16];

static OFFER: LazyLock<Offer> = LazyLock::new(|| Offer {
    answer_by: at_ms(LATEST_HOURS) / 1000,
    release_by: at_ms(LATEST_HOURS) / 1000,
    ..fixture::offer(MESSAGE, &secret())
});
static QUEUED: LazyLock<v1::MessageHistory> = LazyLock::new(|| v1::MessageHistory {
    id: id().as_bytes().to_vec().into(),
    ..fixture::history(MESSAGE, &[State::Waiting])
});

pub(super) fn at_ms(hour: u64) -> u64 {
    NOW * 1000 + hour * HOUR_MS
}

#[derive(Clone, Default)]
pub(super) struct Cluster {
    tables: MemoryTables,
    index: u64,
    hour: u64,
    /// The link that the recipient has got last.
    link: PickupKind,
}

impl Cluster {
    pub(super) fn new(way: Way) -> Self {
        let mut cluster = Self::default();
        let version = gates::LETTERS;
        cluster.apply(Op::RecordClusterVersion(v1::RecordClusterVersionOp { version }));
        if way != Way::Pickup {
            cluster.apply(Op::OfferMessage(v1::OfferMessageOp {
                message: QUEUED.id.clone(),
                key: secret().bytes().to_vec().into(),
                offer_id: OFFER.id().to_vec().into(),
                answer_by_ms: at_ms(LATEST_HOURS),
                period_ms: PERIOD_HOURS * HOUR_MS,
                ..Default::default()
            }));
        }
        match way {
            Way::Certified => {}
            Way::Pickup => cluster.register(PickupKind::Message),
            Way::Both => cluster.register(PickupKind::Offer),
        }
        cluster
    }

    pub(super) fn run(&mut self, event: Event, story: &Story) {
        self.hour = story.hour;
        match event {
            Event::Announce(fate) if story.facts.has_notice() => self.report(self.result(Mail::Notice, fate)),
            Event::Announce(fate) => self.report(self.result(Mail::Offer, fate)),
            Event::Code(fate) => {
                let is_mailed = self.visit(PickupAction::SendCode);
                if is_mailed {
                    self.report(self.result(Mail::Code, fate));
                }
            }
            Event::Accept | Event::Refuse if story.facts.way == Way::Certified => {
                self.apply(Op::AnswerOffer(v1::AnswerOfferOp {
                    message: QUEUED.id.clone(),
                    offer_id: OFFER.id().to_vec().into(),
                    accepts: event == Event::Accept,
                    answer: "a signed mail".into(),
                    ..Default::default()
                }));
            }
            Event::Accept => _ = self.visit(PickupAction::Accept),
            Event::Refuse => _ = self.visit(PickupAction::Refuse),
            Event::Open => _ = self.visit(PickupAction::Open),
            Event::Hold => self.report(Kind::Held.into()),
            Event::Release => self.report(Kind::Released.into()),
            Event::Withdraw => self.report(Kind::Withdrawn.into()),
            Event::Finish | Event::Deliver => self.report(Kind::Ended.into()),
            Event::Restore => self.report(LetterStep { backup_at_ms: at_ms(self.hour), ..Kind::Restored.into() }),
            Event::Reject => {
                let LetterStep { reply, tls, .. } = self.result(Mail::Unspecified, Fate::Bounced);
                let until_ms = at_ms(self.hour + LATEST_HOURS);
                self.pickup(Step::Keep(Box::new(v1::PickupKeeping { until_ms, reply, tls })));
            }
            Event::Notify => self.register(PickupKind::Message),
            // Nobody tells the cluster that time has passed.
            Event::Wait => {}
        }
    }

    /// Returns the statement, and the letter from which it was written.
    pub(super) fn statement(&self, facts: &Facts) -> (String, v1::Letter) {
        let mut m = QUEUED.clone();
        m.recipients[0].set_state(if !facts.has_left_queue {
            State::Waiting
        } else if facts.is_delivered() {
            State::Delivered
        } else if facts.is_withdrawn {
            State::Expired
        } else {
            State::Failed
        });
        if facts.is_restored {
            let backup = m.entry.as_mut().unwrap().backup.get_or_insert_default();
            backup.unknown = Some(v1::UnknownPeriod::default());
        }
        letters::add_to_history(&self.tables, &mut m, at_ms(self.hour)).unwrap();
        let text = statement::delivery("", "mail.example", "", "", &m, &[], &[]);
        (text, m.letters.remove(0).letter.unwrap())
    }

    /// Returns the receipt with the steps in the evidence log, after an overdue offer has been ended.
    pub(super) fn receipt(&self) -> Option<Receipt> {
        let mut settled = self.clone();
        settled.report(LetterStep::default());
        let record = certified::find(&settled.tables, id(), 0).unwrap()?;
        let entries = record.entries.iter().map(|index| {
            let entry = evidence::entry(&settled.tables, *index).unwrap().unwrap();
            String::from_utf8(entry.to_vec()).unwrap()
        });
        Some(fixture::receipt_of(OFFER.clone(), record.answer, entries.collect()))
    }

    fn apply(&mut self, op: Op) -> Answer {
        self.index += 1;
        let command = v1::Command { now_ms: at_ms(self.hour), op: Some(op), ..Default::default() };
        let header = command.encode_to_vec();
        let effects = &mut Vec::new();
        let reply = sealane_state_machine::apply(&mut self.tables, GroupId::META, self.index, &header, 0, effects);
        reply.unwrap().result.unwrap()
    }

    fn report(&mut self, step: LetterStep) {
        let recipient = 0;
        let step = Some(step);
        self.apply(Op::AdvanceLetters(v1::AdvanceLettersOp {
            message: QUEUED.id.clone(),
            steps: vec![v1::RecipientStep { recipient, step }],
        }));
    }

    fn result(&self, mail: Mail, fate: Fate) -> LetterStep {
        let (kind, code) = match fate {
            Fate::Queued | Fate::Deferred => (Kind::MailDeferred, 451),
            Fate::Delivered => (Kind::MailDelivered, 250),
            Fate::Bounced => (Kind::MailBounced, 550),
        };
        let mut step = LetterStep::of_mail(kind, mail);
        step.mail_id = u128::from(self.index).to_be_bytes().to_vec().into();
        step.tls.get_or_insert_default().version = "TLSv1.3".into();
        let reply = step.reply.get_or_insert_default();
        reply.code = code;
        reply.remote = "mx.b.example".into();
        step
    }

    fn pickup(&mut self, step: Step) -> Answer {
        self.apply(Op::Pickup(Box::new(v1::PickupOp {
            message: QUEUED.id.clone(),
            recipient: 0,
            kind: self.link.into(),
            step: Some(step),
        })))
    }

    fn register(&mut self, link: PickupKind) {
        self.link = link;
        self.pickup(Step::Register(v1::PickupRegistration {
            secret: LINK.into(),
            mailbox: OFFER.to.clone(),
            deadline_ms: at_ms(self.hour + LATEST_HOURS),
            period_ms: PERIOD_HOURS * HOUR_MS,
            ..Default::default()
        }));
    }

    /// Returns whether the action was granted.
    fn visit(&mut self, action: PickupAction) -> bool {
        let answer = self.pickup(Step::Visit(v1::PickupVisit {
            secret: LINK.into(),
            action: action.into(),
            request: self.index,
            code: "12345678".into(),
            tracks_code: true,
            ..Default::default()
        }));
        matches!(answer, Answer::Pickup(reply) if reply.verdict() == v1::PickupVerdict::Granted)
    }
}
