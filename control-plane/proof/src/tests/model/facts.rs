//! What happens to a letter, hour by hour, and what may truly be said of it.

/// The time to answer or to read, and its latest end. [`Event::Wait`] takes two hours, so no event falls
/// on a deadline.
pub(super) const PERIOD_HOURS: u64 = 3;
pub(super) const LATEST_HOURS: u64 = 5;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) enum Way {
    #[default]
    Certified,
    Pickup,
    Both,
}

/// What became of a mail. A DSN can bounce one that was delivered.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Hash)]
pub(super) enum Fate {
    #[default]
    Queued,
    Deferred,
    Delivered,
    Bounced,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Event {
    /// The offer or the notice has a result.
    Announce(Fate),
    /// The recipient asks for a code, whose mail has this result.
    Code(Fate),
    Accept,
    Refuse,
    Open,
    Hold,
    Release,
    Withdraw,
    Wait,
    Restore,
    /// The recipient's server takes the accepted message.
    Deliver,
    /// It refuses that message.
    Reject,
    /// The accepted message needs a key that the recipient lacks, and gets a link of its own.
    Notify,
    /// The queue records the result of a letter that has ended.
    Finish,
}
use Event::*;

pub(super) const EVENTS: [Event; 17] = [
    Announce(Fate::Deferred),
    Announce(Fate::Delivered),
    Announce(Fate::Bounced),
    Code(Fate::Delivered),
    Code(Fate::Bounced),
    Accept,
    Refuse,
    Open,
    Hold,
    Release,
    Withdraw,
    Wait,
    Restore,
    Deliver,
    Reject,
    Notify,
    Finish,
];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Facts {
    pub(super) way: Way,
    announcement: Fate,
    /// While the recipient may act: the hours that are left of the period, and until its latest end.
    left: Option<(u64, u64)>,
    has_link: bool,
    has_code: bool,
    misses_code: bool,
    is_held: bool,
    acceptance_waits: bool,
    answer: Option<Event>,
    /// What followed the acceptance.
    pub(super) sequel: Option<Event>,
    had_the_time: bool,
    pub(super) is_opened: bool,
    pub(super) is_withdrawn: bool,
    pub(super) is_restored: bool,
    pub(super) has_left_queue: bool,
}

impl Facts {
    pub(super) fn is_accepted(&self) -> bool {
        self.answer == Some(Accept)
    }

    pub(super) fn is_in_mailbox(&self) -> bool {
        self.sequel == Some(Deliver)
    }

    pub(super) fn is_delivered(&self) -> bool {
        self.is_in_mailbox() || (self.has_left_queue && self.is_opened && !self.is_withdrawn)
    }

    pub(super) fn has_notice(&self) -> bool {
        self.way == Way::Pickup || self.sequel == Some(Notify)
    }

    fn is_free(&self) -> bool {
        self.has_link && !self.is_held && !self.misses_code
    }

    /// Whether the event can occur. Many that can must have no effect.
    pub(super) fn allows(&self, event: Event) -> bool {
        let is_due = self.is_accepted() && self.sequel.is_none();
        match event {
            Announce(fate) => fate > self.announcement,
            Code(_) => self.way != Way::Certified && self.has_link,
            // A signed answer may overtake the report of the offer's delivery.
            Accept | Refuse => self.way == Way::Certified || self.has_code,
            Open => self.has_code,
            Hold | Release | Wait | Withdraw => true,
            Restore => self.left.is_some() && !self.is_restored,
            Deliver | Reject => is_due,
            Notify => is_due && self.way == Way::Both,
            Finish => self.left.is_none() && !is_due && !self.has_left_queue,
        }
    }

    pub(super) fn hours_to_deadline(&self) -> Option<u64> {
        let (period, latest) = self.left.filter(|_| self.is_free())?;
        Some(period.min(latest))
    }

    pub(super) fn had_obstacle(&self, stated: &str) -> bool {
        match stated {
            "" => self.outcome() != "could not be offered",
            "the offer was not delivered" => !self.has_link && !self.has_notice(),
            "the notice was not delivered" => !self.has_link && self.has_notice(),
            "the last code that was asked for was not delivered in time" => self.misses_code,
            "the server held the message back" => self.is_held,
            "too little time was left" => !self.had_the_time,
            _ => false,
        }
    }

    pub(super) fn outcome(&self) -> &'static str {
        let is_certified = self.way != Way::Pickup;
        let is_announced = self.announcement >= Fate::Delivered;
        match (self.answer, self.is_opened) {
            (Some(Refuse), _) => "refused",
            (Some(_), true) if self.is_withdrawn => "accepted and opened, then withdrawn",
            (Some(_), true) => "accepted and opened",
            (Some(_), _) if self.is_in_mailbox() => "accepted and delivered",
            (Some(_), _) if self.is_restored => "accepted, no delivery is known",
            (Some(_), _) if self.has_left_queue => "accepted, not delivered",
            (Some(_), _) => "accepted, not delivered yet",
            (None, true) if self.is_withdrawn => "opened, then withdrawn",
            (None, true) => "opened",
            _ if self.is_restored => "unknown since a backup",
            _ if self.is_withdrawn => "withdrawn",
            _ if self.had_the_time && is_certified => "not answered",
            _ if self.had_the_time => "not opened",
            _ if self.left.is_none() => "could not be offered",
            _ if self.acceptance_waits => "the acceptance waits for the release",
            _ if is_certified && is_announced => "offer delivered",
            _ if is_certified => "offer queued",
            _ if is_announced => "notice delivered",
            _ => "notice queued",
        }
    }

    pub(super) fn receipt(&self) -> &'static str {
        match self.left {
            _ if self.is_accepted() => "received",
            Some(_) => "open",
            None => self.outcome(),
        }
    }

    pub(super) fn title(&self) -> String {
        let is_undecided = self.left.is_some() && self.answer.is_none() && !self.is_opened;
        match self.way {
            Way::Pickup if self.is_delivered() => "delivery".into(),
            _ if self.is_delivered() => "certified delivery".into(),
            _ if self.is_restored && !self.is_opened => "submission: no delivery is known".into(),
            _ if is_undecided => "submission: not delivered yet".into(),
            Way::Pickup => format!("pick-up: {}", self.outcome()),
            _ => format!("certified mail: {}", self.outcome()),
        }
    }
}

/// The facts, and how they came about.
#[derive(Debug, Clone, Default)]
pub(super) struct Story {
    pub(super) events: Vec<Event>,
    pub(super) facts: Facts,
    pub(super) hour: u64,
    /// The hours in which nothing was in the recipient's way.
    pub(super) free_hours: u64,
    pub(super) steps: Vec<(u64, String)>,
    /// The reply codes of the recipient's server.
    pub(super) replies: Vec<&'static str>,
}

impl Story {
    pub(super) fn new(way: Way) -> Self {
        let mut story = Self::default();
        story.facts.way = way;
        story.facts.left = Some((PERIOD_HOURS, LATEST_HOURS));
        story.announce(Fate::Queued);
        story
    }

    pub(super) fn add(&mut self, event: Event) {
        self.events.push(event);
        let f = &mut self.facts;
        let is_offer = f.way != Way::Pickup && f.answer.is_none();
        match event {
            Announce(fate) => self.announce(fate),
            Wait => (0..2).for_each(|_| self.pass_hour()),
            Deliver | Reject | Notify => self.follow_acceptance(event),
            Finish => f.has_left_queue = true,
            _ if f.left.is_none() => {}
            Code(fate) if !f.acceptance_waits => {
                f.misses_code = fate != Fate::Delivered;
                f.has_code |= !f.misses_code;
                self.note_mail("code mail", Fate::Queued);
                self.note_mail("code mail", fate);
            }
            Accept | Refuse if is_offer && !f.acceptance_waits => self.answer(event),
            Open if !is_offer && !f.is_opened => {
                f.is_opened = true;
                f.misses_code = false;
                self.note("opened");
            }
            Hold if !f.is_held => {
                f.is_held = true;
                self.note("held");
            }
            Release if f.is_held => {
                f.is_held = false;
                self.note("released");
                if self.facts.acceptance_waits {
                    self.answer(Accept);
                }
            }
            Withdraw => {
                f.is_withdrawn = true;
                f.has_left_queue = true;
                f.left = None;
                self.note("withdrawn");
            }
            Restore => {
                f.is_restored = true;
                self.note("restored");
            }
            Code(_) | Accept | Refuse | Open | Hold | Release => {}
        }
    }

    fn note(&mut self, what: &str) {
        self.steps.push((self.hour, what.to_owned()));
    }

    fn note_mail(&mut self, mail: &str, fate: Fate) {
        self.note(&format!("{mail} {fate:?}").to_lowercase());
        self.replies.extend([None, Some("451"), Some("250"), Some("550")][fate as usize]);
    }

    fn announce(&mut self, fate: Fate) {
        let f = &mut self.facts;
        f.announcement = fate;
        let has_acted = f.is_opened || f.acceptance_waits || f.sequel == Some(Reject);
        if f.left.is_some() && !has_acted {
            f.has_link = fate == Fate::Delivered;
            f.left = f.left.filter(|_| fate != Fate::Bounced);
        }
        let mail = if f.has_notice() { "notice" } else { "offer" };
        self.note_mail(mail, fate);
    }

    fn answer(&mut self, answer: Event) {
        let f = &mut self.facts;
        f.has_link = true;
        f.misses_code = false;
        f.acceptance_waits = answer == Accept && f.is_held;
        if f.acceptance_waits {
            return self.note("acceptance given");
        }
        f.answer = Some(answer);
        f.left = None;
        self.note(if answer == Accept { "accepted" } else { "refused" });
    }

    fn follow_acceptance(&mut self, event: Event) {
        let f = &mut self.facts;
        f.sequel = Some(event);
        if event == Notify {
            f.left = Some((PERIOD_HOURS, LATEST_HOURS));
            f.has_code = false;
            self.announce(Fate::Queued);
        } else if event == Reject && f.way == Way::Both {
            f.left = Some((LATEST_HOURS, LATEST_HOURS));
            self.replies.push("550");
            self.note("message not delivered");
        } else {
            f.has_left_queue = true;
        }
    }

    fn pass_hour(&mut self) {
        let f = &mut self.facts;
        self.hour += 1;
        f.has_code = false;
        let Some((period, latest)) = f.left else {
            return;
        };
        let free = u64::from(f.is_free());
        self.free_hours += free;
        f.left = Some((period - free, latest - 1));
        if period == free || latest == 1 {
            f.left = None;
            f.had_the_time = period == free;
            self.note("ended");
        }
    }
}
