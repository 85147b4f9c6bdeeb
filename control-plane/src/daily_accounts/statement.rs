//! Makes one statement of the accounts of all shards.
use sealane_evidence::daily_accounts::{Day, Statement};
use sealane_policy::fold;
use sealane_types::AccessScope;
use sealane_wire::{
    AccountHolder,
    v1::{self, shard_day::State},
};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// Returns the submitters to which a caller's statement is limited, in order, given those that it
/// has `asked` for in any letter case. An empty list means all mail.
pub(crate) fn submitters(
    scope: &AccessScope,
    asked: Vec<String>,
    shards: &[v1::ShardDay],
) -> Result<Vec<String>, Status> {
    let no_domains: [&str; 0] = [];
    let asked = AccessScope::new(no_domains, asked);
    let asked = asked.map_err(|e| Status::invalid_argument(format!("submitters: {e}")))?;
    let chosen = if asked.is_limited() { &asked } else { scope };
    // A role with limits never gets a submitter whose name only resembles one of its own.
    let known: BTreeSet<String> = if scope.is_limited() {
        scope.submitters().map(str::to_owned).collect()
    } else {
        let accounts = shards.iter().flat_map(|shard| &shard.accounts);
        let holders = accounts.map(|held| AccountHolder::from_key(&held.holder));
        holders.filter_map(|holder| holder.submitter().map(str::to_owned)).collect()
    };
    let names = respell(chosen.submitters(), &known);
    let is_own = |name: &String| scope.submitters().any(|own| own == name.as_str());
    if scope.is_limited() && (names.is_empty() || !names.iter().all(is_own)) {
        return Err(Status::permission_denied(format!(
            "a role with limits gets the statements of its own submitters only, and yours is limited to {scope}"
        )));
    }
    Ok(names)
}

/// Replaces each name by the `known` ones that differ from it only in letter case, if there are any.
fn respell<'a>(names: impl Iterator<Item = &'a str>, known: &BTreeSet<String>) -> Vec<String> {
    let mut spellings: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for name in known {
        spellings.entry(fold(name)).or_default().push(name);
    }
    let mut respelled: BTreeSet<&str> = BTreeSet::new();
    for name in names {
        match spellings.get(&fold(name)) {
            Some(found) => respelled.extend(found.iter().copied()),
            None => respelled.extend([name]),
        }
    }
    respelled.into_iter().map(str::to_owned).collect()
}

/// Completes `statement` with the sums of `shards`, or fails if one of them lacks the day.
pub(crate) fn add_up(mut statement: Statement, shards: &[v1::ShardDay]) -> Result<Statement, Status> {
    let day = statement.day;
    for shard in shards {
        let number = shard.shard;
        match shard.state() {
            State::Open | State::Closed => {}
            State::NotKept => {
                let first = Day(shards.iter().map(|s| s.first_day).fold(0, u32::max));
                let why = format!("day: there are no daily accounts for {day}, but from {first} on");
                return Err(Status::out_of_range(why));
            }
            State::Recounting => {
                return Err(Status::failed_precondition(format!(
                    "shard {number} is still counting the mail that it had before the upgrade: try again in a minute"
                )));
            }
            State::Restoring => {
                return Err(Status::failed_precondition(format!(
                    "shard {number} is receiving the daily accounts of a backup: let `sealane restore` finish"
                )));
            }
            State::NotBegun | State::Unspecified => {
                return Err(Status::failed_precondition(format!(
                    "shard {number} keeps no daily accounts yet: upgrade all control-plane nodes"
                )));
            }
        }
        for held in &shard.accounts {
            let holder = AccountHolder::from_key(&held.holder);
            let is_named = |name: &String| holder.submitter() == Some(name.as_str());
            if statement.only.is_empty() || statement.only.iter().any(is_named) {
                let sum = statement.accounts.entry(holder).or_default();
                sum.add_counts(&held.account.unwrap_or_default());
            }
        }
    }
    statement.is_closed = shards.iter().all(|shard| shard.state() == State::Closed);
    let opened_ms = shards.iter().map(|shard| shard.opened_at_ms).max();
    statement.counted_from_ms = opened_ms.filter(|at_ms| Day::of(*at_ms) == day);
    statement.unknown = joined(shards.iter().flat_map(|shard| &shard.unknown).copied().collect());
    Ok(statement)
}

/// Joins the periods that overlap, as those of the shards in one restore do.
fn joined(mut periods: Vec<v1::UnknownPeriod>) -> Vec<v1::UnknownPeriod> {
    periods.sort_by_key(|period| period.from_ms);
    periods.dedup_by(|later, earlier| {
        let overlaps = later.from_ms <= earlier.until_ms;
        if overlaps {
            earlier.until_ms = earlier.until_ms.max(later.until_ms);
        }
        overlaps
    });
    periods
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use bytes::Bytes;
    use tonic::Code;

    /// A shard whose daily accounts began on day 10, and in which each of `holders` has one accepted recipient.
    fn shard(state: State, holders: &[&'static str]) -> v1::ShardDay {
        let held = |holder: &&'static str| v1::HeldAccount {
            holder: Bytes::from_static(holder.as_bytes()),
            account: Some(v1::BookAccount { accepted: 1, ..Default::default() }),
        };
        v1::ShardDay {
            shard: 1,
            state: state.into(),
            accounts: holders.iter().map(held).collect(),
            first_day: 10,
            opened_at_ms: 10 * 86_400_000 + 5,
            unknown: Vec::new(),
        }
    }

    fn head(day: u32, only: &[&str]) -> Statement {
        Statement { day: Day(day), only: only.iter().map(ToString::to_string).collect(), ..Default::default() }
    }

    fn accepted(statement: &Statement) -> Vec<(Option<&str>, u64)> {
        statement.accounts.iter().map(|(h, a)| (h.submitter(), a.accepted)).collect()
    }

    #[test]
    fn the_shards_are_added_up_and_the_day_is_open_while_it_is_in_one_of_them() {
        let shards = [shard(State::Closed, &["\x01", "app"]), shard(State::Open, &["app", "shop"])];
        let all = add_up(head(10, &[]), &shards).unwrap();
        assert_eq!(accepted(&all), [(Some("app"), 2), (Some("shop"), 1), (None, 1)]);
        assert!(!all.is_closed && all.counted_from_ms.is_some());
        let own = add_up(head(11, &["app"]), &shards[..1]).unwrap();
        assert_eq!(accepted(&own), [(Some("app"), 1)]);
        assert!(own.is_closed && own.counted_from_ms.is_none());
    }

    #[test]
    fn the_unknown_periods_of_all_shards_become_one_for_each_restore() {
        let period = |(from_ms, until_ms)| v1::UnknownPeriod { from_ms, until_ms };
        let shards = [[(2, 6), (20, 30)], [(1, 5), (21, 29)]]
            .map(|periods| v1::ShardDay { unknown: periods.map(period).into(), ..shard(State::Closed, &[]) });
        let statement = add_up(head(10, &[]), &shards).unwrap();
        assert_eq!(statement.unknown, [(1, 6), (20, 30)].map(period));
    }

    #[test]
    fn no_statement_is_given_if_one_shard_lacks_the_day() {
        for (state, expected) in [
            (State::NotKept, "from 1970-01-11 on"),
            (State::Recounting, "still counting"),
            (State::Restoring, "daily accounts of a backup"),
            (State::NotBegun, "upgrade all"),
        ] {
            let shards = [shard(State::Closed, &["app"]), shard(state, &[])];
            let why = add_up(head(9, &[]), &shards).unwrap_err();
            assert!(why.message().contains(expected), "{why}");
        }
    }

    #[test]
    fn a_role_with_limits_gets_only_its_own_submitters() {
        let check = |domains: &[&str], own: &[&str], asked: &[&str]| {
            let scope = AccessScope::new(domains, own).unwrap();
            let asked = asked.iter().map(ToString::to_string).collect();
            let shards = [shard(State::Open, &["news", "Shop"])];
            let names = submitters(&scope, asked, &shards).map_err(|status| status.code());
            names.map(|names| names.join(" "))
        };
        assert_eq!(check(&[], &[], &[]).unwrap(), "");
        assert_eq!(check(&[], &[], &["News", "shop"]).unwrap(), "Shop news");
        assert_eq!(check(&[], &["shop"], &["Shop"]).unwrap(), "shop");
        assert_eq!(check(&[], &[], &["b", "a", "b"]).unwrap(), "a b");
        assert_eq!(check(&["a.example"], &["a", "b"], &[]).unwrap(), "a b");
        assert_eq!(check(&[], &["a", "b"], &["b"]).unwrap(), "b");
        assert_eq!(check(&[], &["a"], &["a", "b"]), Err(Code::PermissionDenied));
        assert_eq!(check(&["a.example"], &[], &[]), Err(Code::PermissionDenied));
        assert_eq!(check(&[], &[], &["a\nb"]), Err(Code::InvalidArgument));
    }
}
