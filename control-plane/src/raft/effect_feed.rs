//! The effects on a group's records, collected for a reader that fetches them when it has time.
use sealane_state_machine::Effect;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of effects between two fetches. Beyond it the feed is interrupted.
const MAX_EFFECTS: usize = 200_000;

/// The effects since the last fetch. It collects nothing until it is started, and nothing after it
/// has been interrupted.
#[derive(Debug, Default)]
pub(crate) struct EffectFeed(Mutex<Option<Vec<Effect>>>);

impl EffectFeed {
    fn collected(&self) -> MutexGuard<'_, Option<Vec<Effect>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins to collect. The changes of all earlier effects can be read from the tables.
    pub(crate) fn start(&self) {
        *self.collected() = Some(Vec::new());
    }

    pub(crate) fn interrupt(&self) {
        *self.collected() = None;
    }

    /// Returns the effects since the last call, or `None` if some may have been missed.
    pub(crate) fn fetch(&self) -> Option<Vec<Effect>> {
        self.collected().as_mut().map(std::mem::take)
    }

    /// Adds effects whose changes have been written.
    pub(super) fn add(&self, effects: &[Effect]) {
        let mut collected = self.collected();
        collected.take_if(|all| all.len() + effects.len() > MAX_EFFECTS);
        if let Some(all) = collected.as_mut() {
            all.extend_from_slice(effects);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_every_effect_since_the_start_or_learns_that_it_missed_some() {
        let feed = EffectFeed::default();
        feed.add(&[Effect::Nodes]);
        assert_eq!(feed.fetch(), None);
        feed.start();
        feed.add(&[Effect::Holds]);
        assert_eq!(feed.fetch(), Some(vec![Effect::Holds]));
        assert_eq!(feed.fetch(), Some(Vec::new()));
        feed.add(&vec![Effect::Holds; MAX_EFFECTS + 1]);
        feed.add(&[Effect::Holds]);
        assert_eq!(feed.fetch(), None);
    }
}
