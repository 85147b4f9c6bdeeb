//! The stored policy: its documents, keyed by kind and name, and its revision number.
pub mod files;
mod history;
pub mod learnt_keys;
pub mod owners;
pub(crate) mod refresh_tokens;
pub mod revoked_api_keys;
pub mod secrets;
pub mod suppressions;

use crate::{
    history::webhooks,
    policy::history::Replaced,
    queries,
    records::{prefix_end, put},
    step::{ApplyContext, Effect, audit, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use prost::Message;
use sealane_records::v1::{self, command_reply::Result as Answer, document::Kind};
use std::collections::BTreeSet;

/// Command size in bytes above which the audit record gives only the number of documents, because a
/// list of their names might not fit a gRPC message. The text for smaller commands must not change,
/// since nodes of different releases apply the same log.
const LONG: usize = 8 << 20;

/// Describes documents for an audit record: by `names`, or by their count if the command is very
/// large.
pub(crate) fn named<T>(s: &ApplyContext<'_, T>, keys: &[String], names: impl FnOnce() -> String) -> String {
    if s.bytes > LONG { format!("{} documents", keys.len()) } else { names() }
}

/// Returns the key of a document, "Kind/name", or `None` if its kind is missing or unknown.
pub(crate) fn document_key(d: &v1::Document) -> Option<String> {
    Some(match d.kind.as_ref()? {
        Kind::Domain(x) => format!("Domain/{}", x.name),
        Kind::Submitter(x) => format!("Submitter/{}", x.name),
        Kind::Destination(x) => format!("Destination/{}", x.name),
        Kind::Content(x) => format!("Content/{}", x.name),
        Kind::Protection(x) => format!("Protection/{}", x.name),
        Kind::UserKey(x) => format!("UserKey/{}", x.name),
        Kind::DkimKey(x) => format!("DkimKey/{}", x.name),
        Kind::Access(x) => format!("Access/{}", x.name),
        Kind::Flow(x) => format!("Flow/{}", x.name),
        Kind::Directory(x) => format!("Directory/{}", x.name),
        Kind::Webhook(x) => format!("Webhook/{}", x.name),
        Kind::Expectation(x) => format!("{EXPECTATIONS}{}", x.name),
        Kind::Notices(x) => format!("Notices/{}", x.name),
    })
}

/// The start of the keys of Expectation documents.
pub const EXPECTATIONS: &str = "Expectation/";
/// The field of the refusal of a change that was checked against another revision than the current one.
pub const STALE_CHECK: &str = "note.of";

/// Whether the stored policy, or a change that applies the documents `keys`, has an Expectation.
fn has_expectations(t: &impl ReadTables, keys: &BTreeSet<String>) -> Result<bool, TableError> {
    let start = EXPECTATIONS.as_bytes();
    let stored = t.scan(Table::Policy, start, &prefix_end(start), 1)?;
    Ok(!stored.is_empty() || keys.iter().any(|key| key.starts_with(EXPECTATIONS)))
}

/// Applies a policy change atomically. The revision increases only if a document or the record of
/// revoked API keys changed.
pub(crate) fn apply_policy<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::ApplyPolicyOp,
) -> Result<Answer, TableError> {
    let current = queries::policy_revision(s.tables)?;
    if o.expected_revision != 0 && o.expected_revision != current {
        return Ok(Answer::Refused(v1::Refused {
            field: "expected_revision".into(),
            reason: format!("the policy is at revision {current}, not {}", o.expected_revision),
            revision_conflict: true,
        }));
    }
    let mut seen = BTreeSet::new();
    for (n, d) in o.documents.iter().enumerate() {
        match document_key(d) {
            None => {
                return Ok(refused(&format!("documents[{n}].kind"), "missing or unknown"));
            }
            Some(k) if !seen.insert(k.clone()) => {
                return Ok(refused(&format!("documents[{n}]"), format!("{k} is named twice")));
            }
            Some(_) => {}
        }
    }
    if o.note.as_ref().is_some_and(|note| note.of != current) && has_expectations(s.tables, &seen)? {
        return Ok(Answer::Refused(v1::Refused {
            field: STALE_CHECK.into(),
            reason: format!("the Expectations were not checked against revision {current}"),
            revision_conflict: true,
        }));
    }
    if let Some(refusal) = webhooks::refuse_excess(s.tables, &seen, &o.remove)? {
        return Ok(refusal);
    }
    let mut reply = v1::PolicyApplyReply::default();
    let mut replaced = Replaced::default();
    for d in &o.documents {
        let Some(key) = document_key(d) else { continue };
        let old = s.tables.get(Table::Policy, key.as_bytes())?;
        match &old {
            None => reply.created.push(key.clone()),
            Some(old) if *old == d.encode_to_vec() => {
                reply.unchanged.push(key);
                continue;
            }
            Some(_) => reply.updated.push(key.clone()),
        }
        replaced.add(&key, old);
        put(s.tables, Table::Policy, key.as_bytes(), d);
    }
    for key in o.remove {
        if !key.is_empty()
            && !seen.contains(&key)
            && let Some(old) = s.tables.get(Table::Policy, key.as_bytes())?
        {
            replaced.add(&key, Some(old));
            s.tables.delete(Table::Policy, key.as_bytes());
            reply.removed.push(key);
        }
    }
    files::record(s.tables, o.files, &reply)?;
    let mut changed = !(reply.created.is_empty() && reply.updated.is_empty() && reply.removed.is_empty());
    if let Some(revocation) = o.revocation {
        changed |= revoked_api_keys::change(s, revocation)?;
        reply.is_revocation_recorded = true;
    }
    reply.revision = if changed { current + 1 } else { current };
    if changed {
        s.tables.put(Table::Policy, b"", &reply.revision.to_be_bytes());
        let origin = v1::WebhookOrigin { revision: reply.revision, at_ms: s.now };
        webhooks::record_origins(s.tables, origin, &reply.created, &reply.removed);
        refresh_tokens::drop_unused(s.tables)?;
        let describe = |keys: &[String]| named(s, keys, || format!("{keys:?}"));
        let mut what = format!(
            "created {}, updated {}, removed {}",
            describe(&reply.created),
            describe(&reply.updated),
            describe(&reply.removed)
        );
        if let Some(note) = o.note {
            if !note.reason.is_empty() {
                what = format!("{}: {what}", note.reason);
            }
            // Use the proposer's description of the change only if it was written against the
            // current revision.
            if note.of == current && !note.detail.is_empty() {
                what = format!("{what}; {}", note.detail);
            }
            history::keep(s, &reply, replaced, &o.actor, note.reason)?;
        }
        audit(s, &o.actor, "policy.apply", &what);
        s.effects.push(Effect::Policy(reply.revision));
    }
    Ok(Answer::Policy(reply.into()))
}
