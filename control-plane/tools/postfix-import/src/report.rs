//! The record of what became of each part of the configuration.
mod features;

pub use features::TRANSLATABLE;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

/// Maximum number of notes on one item. A setting can get one for each domain that it affects.
const MAX_NOTES: usize = 20;

/// What became of an item. If it has several uses, the greatest outcome counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// It has no effect on mail, or Sealane does the same without being told.
    NotNeeded,
    /// It is in the policy or in the relay configuration, and treats mail as in Postfix.
    Translated,
    /// Sealane has a counterpart that treats some mail differently. The note says how.
    Differs,
    /// All or part of its effect is missing. The note gives the way out.
    NotPossible,
}

/// The outcome for one setting, service, override, restriction or table line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The file, as Postfix names it.
    pub file: String,
    /// The line number, or 0 for a default.
    pub line: usize,
    /// The name of the setting or service, or the key of the table line.
    pub item: String,
    /// What became of it.
    pub outcome: Outcome,
    /// Where it went, why it is not needed, or what to do instead.
    pub note: String,
    /// The features of Postfix that it uses, spelled as in [`TRANSLATABLE`].
    pub features: Vec<String>,
}

/// The place and the name of an item.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    pub(crate) file: String,
    pub(crate) line: usize,
    pub(crate) item: String,
}

impl Origin {
    pub(crate) fn new(file: &str, line: usize, item: &str) -> Self {
        Self { file: file.to_owned(), line, item: item.to_owned() }
    }

    /// Returns the origin of a behaviour of Postfix that no single setting stands for.
    pub(crate) fn built_in(topic: &str) -> Self {
        Self::new("Postfix", 0, topic)
    }

    /// Returns the origin of one element of this item, such as a restriction in a list.
    pub(crate) fn part(&self, part: &str) -> Self {
        Self::new(&self.file, self.line, &format!("{}: {part}", self.item))
    }

    pub(crate) fn is_default(&self) -> bool {
        self.line == 0
    }

    /// Returns a name for a rule that comes from here, such as `sender_access-12`.
    pub(crate) fn rule_name(&self) -> String {
        let file = self.file.rsplit('/').next().unwrap_or_default();
        let is_allowed = |c: &char| c.is_ascii_alphanumeric() || "._-".contains(*c);
        let file: String = file.chars().filter(is_allowed).take(40).collect();
        format!("{file}-{}", self.line)
    }
}

/// An outcome with its notes, or `None` while the item has not been looked at.
type Verdict = Option<(Outcome, Vec<String>)>;

#[derive(Debug, Default)]
pub(crate) struct Report {
    items: RefCell<BTreeMap<Origin, Verdict>>,
    features: RefCell<BTreeMap<Origin, BTreeSet<String>>>,
    unserved_domains: RefCell<BTreeSet<String>>,
    steps: RefCell<BTreeSet<String>>,
}

impl Report {
    /// Records that an item uses a feature of Postfix, such as `table hash`.
    pub(crate) fn uses(&self, origin: &Origin, feature: &str) {
        let mut features = self.features.borrow_mut();
        features.entry(origin.clone()).or_default().insert(printable(feature));
    }

    /// Records that a setting is no parameter of Postfix, but a `class` or a `variable`.
    pub(crate) fn mark_custom(&self, origin: &Origin, kind: &str) {
        self.features.borrow_mut().remove(origin);
        self.uses(origin, &format!("custom {kind}"));
    }

    pub(crate) fn features(&self, origin: &Origin) -> BTreeSet<String> {
        self.features.borrow().get(origin).cloned().unwrap_or_default()
    }

    /// Records hosted domains whose mailboxes the policy does not serve.
    pub(crate) fn unserved(&self, domains: &str, cause: &str) {
        self.unserved_domains.borrow_mut().insert(printable(&format!("{domains}: {cause}")));
    }

    pub(crate) fn unserved_domains(&self) -> Vec<String> {
        self.unserved_domains.borrow().iter().cloned().collect()
    }

    /// Enters an item that needs an outcome.
    pub(crate) fn expect(&self, origin: &Origin) {
        self.items.borrow_mut().entry(origin.clone()).or_default();
    }

    pub(crate) fn has_outcome(&self, origin: &Origin) -> bool {
        self.items.borrow().get(origin).is_some_and(Option::is_some)
    }

    /// Records an outcome only if the item has none yet.
    pub(crate) fn otherwise(&self, origin: &Origin, outcome: Outcome, note: &str) {
        if !self.has_outcome(origin) {
            self.record(origin, outcome, note);
        }
    }

    pub(crate) fn translated(&self, origin: &Origin, note: &str) {
        self.record(origin, Outcome::Translated, note);
    }

    pub(crate) fn not_needed(&self, origin: &Origin, note: &str) {
        self.record(origin, Outcome::NotNeeded, note);
    }

    pub(crate) fn differs(&self, origin: &Origin, note: &str) {
        self.record(origin, Outcome::Differs, note);
    }

    /// Records a difference that stops mail until the user has taken the `step`.
    pub(crate) fn needs_step(&self, origin: &Origin, step: &str) {
        self.differs(origin, step);
        self.steps.borrow_mut().insert(printable(step));
    }

    pub(crate) fn steps(&self) -> Vec<String> {
        self.steps.borrow().iter().cloned().collect()
    }

    pub(crate) fn not_possible(&self, origin: &Origin, note: &str) {
        self.record(origin, Outcome::NotPossible, note);
    }

    pub(crate) fn record(&self, origin: &Origin, outcome: Outcome, note: &str) {
        let mut items = self.items.borrow_mut();
        match items.entry(origin.clone()).or_default() {
            Some((known, _)) if *known > outcome => {}
            Some((known, notes)) if *known == outcome => {
                if notes.len() < MAX_NOTES && !notes.iter().any(|known| known == note) {
                    notes.push(note.to_owned());
                }
            }
            verdict => *verdict = Some((outcome, vec![note.to_owned()])),
        }
    }

    pub(crate) fn into_findings(self) -> Vec<Finding> {
        let mut used = self.features.into_inner();
        let finding = |(origin, verdict): (Origin, Verdict)| {
            let (mut outcome, mut notes) = verdict.unwrap_or_else(|| {
                let note = "There is no translation for this. Check whether you still need it.";
                (Outcome::NotPossible, vec![note.to_owned()])
            });
            let features = Vec::from_iter(used.remove(&origin).unwrap_or_default());
            let is_plain_default = origin.is_default() && features.is_empty();
            if matches!(outcome, Outcome::Translated | Outcome::Differs) && !is_plain_default {
                notes.extend(features::differences(&features).map(str::to_owned));
                if outcome == Outcome::Translated && !features::are_translatable(&features) {
                    outcome = Outcome::Differs;
                    if features::differences(&features).next().is_none() {
                        notes.push("It has not been compared with Postfix, so try it first.".to_owned());
                    }
                }
            }
            Finding {
                file: printable(&origin.file),
                line: origin.line,
                item: printable(&origin.item),
                outcome,
                note: printable(&notes.join(" ")),
                features,
            }
        };
        let findings = self.items.into_inner().into_iter().map(finding);
        // A default is worth mentioning only if mail is treated differently.
        findings.filter(|f| f.line > 0 || f.outcome >= Outcome::Differs).collect()
    }
}

/// Replaces control characters, so that text from the files cannot act on a terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
