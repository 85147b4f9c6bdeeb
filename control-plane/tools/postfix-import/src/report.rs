//! The record of what became of each part of the configuration.
use std::{cell::RefCell, collections::BTreeMap};

/// Maximum number of notes on one item. A setting can get one for each domain that it affects.
const MAX_NOTES: usize = 20;

/// What became of an item. If it has several uses, the greatest outcome counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// It has no effect on mail, or Sealane does the same without being told.
    NotNeeded,
    /// It is in the policy or in the relay configuration.
    Translated,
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
        Self {
            file: file.to_owned(),
            line,
            item: item.to_owned(),
        }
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
pub(crate) struct Report(RefCell<BTreeMap<Origin, Verdict>>);

impl Report {
    /// Enters an item that needs an outcome.
    pub(crate) fn expect(&self, origin: &Origin) {
        self.0.borrow_mut().entry(origin.clone()).or_default();
    }

    pub(crate) fn has_outcome(&self, origin: &Origin) -> bool {
        self.0.borrow().get(origin).is_some_and(Option::is_some)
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

    pub(crate) fn not_possible(&self, origin: &Origin, note: &str) {
        self.record(origin, Outcome::NotPossible, note);
    }

    pub(crate) fn record(&self, origin: &Origin, outcome: Outcome, note: &str) {
        // A default is worth mentioning only if the user has to act.
        if origin.is_default() && outcome != Outcome::NotPossible {
            return;
        }
        let mut items = self.0.borrow_mut();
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
        let finding = |(origin, verdict): (Origin, Verdict)| {
            let (outcome, notes) = verdict.unwrap_or_else(|| {
                let note = "There is no translation for this. Check whether you still need it.";
                (Outcome::NotPossible, vec![note.to_owned()])
            });
            Finding {
                file: printable(&origin.file),
                line: origin.line,
                item: printable(&origin.item),
                outcome,
                note: printable(&notes.join(" ")),
            }
        };
        self.0.into_inner().into_iter().map(finding).collect()
    }
}

/// Replaces control characters, so that text from the files cannot act on a terminal.
fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
