//! The fields that were added to existing commands after cluster version 2.
use super::{NeedsUpgrade, fields};
use prost::encoding::{WireType, encode_key, encode_varint};

/// A field that was added in cluster version `version`.
struct Addition {
    version: u32,
    /// The field numbers that lead to it, beginning in `Command`.
    path: &'static [u32],
    /// The paths that continue `path` to each of several added fields, or one empty path.
    inner: &'static [&'static [u32]],
    /// Whether a command that has it is refused for an older node. Otherwise the field is removed.
    is_required: bool,
}

const fn optional(version: u32, path: &'static [u32]) -> Addition {
    Addition {
        version,
        path,
        inner: &[&[]],
        is_required: false,
    }
}

const fn required(version: u32, path: &'static [u32]) -> Addition {
    Addition {
        version,
        path,
        inner: &[&[]],
        is_required: true,
    }
}

/// The fields that version 6 added to the `Route` at `path`: fallbacks, mx, lmtp, socket and
/// login.oauth.
const fn route(path: &'static [u32]) -> Addition {
    Addition {
        inner: &[&[170], &[171], &[172], &[173], &[4, 170]],
        ..required(6, path)
    }
}

const ADDITIONS: &[Addition] = &[
    optional(3, &[16, 3]),        // release.holder_died
    optional(3, &[21, 4, 4, 11]), // restore.message.recipients.dead_holders
    required(3, &[42, 1, 2, 44]), // apply_policy.documents.submitter.author_check
    required(3, &[47, 5, 2, 44]), // restore_cluster.documents.submitter.author_check
    required(3, &[42, 1, 6, 16]), // apply_policy.documents.protection.smime_users
    required(3, &[47, 5, 6, 16]), // restore_cluster.documents.protection.smime_users
    optional(5, &[40, 5, 115]),   // init_cluster.first.zone
    optional(5, &[41, 115]),      // allocate_node.zone
    optional(4, &[17, 91]),       // sweep.last_logged_batch
    optional(4, &[59, 5]),        // log_trace_batch.padded_root
    required(7, &[23, 250]),      // steer.spared
    // Lists, `mx`, LMTP and OAuth, wherever a route stands.
    route(&[42, 1, 1, 3]),            // apply_policy.documents.domain.route
    route(&[47, 5, 1, 3]),            // restore_cluster.documents.domain.route
    route(&[42, 1, 3, 2]),            // apply_policy.documents.destination.route
    route(&[47, 5, 3, 2]),            // restore_cluster.documents.destination.route
    route(&[42, 1, 120, 3, 16]),      // apply_policy.documents.flow.rules.route
    route(&[47, 5, 120, 3, 16]),      // restore_cluster.documents.flow.rules.route
    route(&[10, 2, 120, 2, 3]),       // enqueue.envelope.flow.routes.route
    route(&[15, 4, 2, 120, 2, 3]),    // results.dsn.envelope.flow.routes.route
    route(&[18, 1, 4, 2, 120, 2, 3]), // results_batch.items.dsn.envelope.flow.routes.route
    route(&[21, 4, 3, 1, 120, 2, 3]), // restore.message.record.envelope.flow.routes.route
    route(&[24, 1, 4, 2, 120, 2, 3]), // return_recipients.results.dsn.envelope.flow.routes.route
    route(&[57, 3, 2, 120, 2, 3]),    // notice.report.envelope.flow.routes.route
    // Directory documents, the references to them, and the user in the entry record.
    required(6, &[42, 1, 180]),       // apply_policy.documents.directory
    required(6, &[47, 5, 180]),       // restore_cluster.documents.directory
    required(6, &[42, 1, 1, 180]),    // apply_policy.documents.domain.directory
    required(6, &[47, 5, 1, 180]),    // restore_cluster.documents.domain.directory
    required(6, &[42, 1, 2, 180]),    // apply_policy.documents.submitter.directory
    required(6, &[47, 5, 2, 180]),    // restore_cluster.documents.submitter.directory
    optional(6, &[10, 3, 180]),       // enqueue.entry.user
    optional(6, &[15, 4, 3, 180]),    // results.dsn.entry.user
    optional(6, &[18, 1, 4, 3, 180]), // results_batch.items.dsn.entry.user
    optional(6, &[21, 4, 3, 2, 180]), // restore.message.record.entry.user
    optional(6, &[24, 1, 4, 3, 180]), // return_recipients.results.dsn.entry.user
    optional(6, &[57, 3, 3, 180]),    // notice.report.entry.user
    // Webhook documents.
    required(8, &[42, 1, 360]), // apply_policy.documents.webhook
    required(8, &[47, 5, 360]), // restore_cluster.documents.webhook
    // The subject in the entry record.
    optional(7, &[10, 3, 220]),       // enqueue.entry.subject
    optional(7, &[15, 4, 3, 220]),    // results.dsn.entry.subject
    optional(7, &[18, 1, 4, 3, 220]), // results_batch.items.dsn.entry.subject
    optional(7, &[21, 4, 3, 2, 220]), // restore.message.record.entry.subject
    optional(7, &[24, 1, 4, 3, 220]), // return_recipients.results.dsn.entry.subject
    optional(7, &[57, 3, 3, 220]),    // notice.report.entry.subject
    // The labels in the entry record.
    optional(8, &[10, 3, 320]),       // enqueue.entry.labels
    optional(8, &[15, 4, 3, 320]),    // results.dsn.entry.labels
    optional(8, &[18, 1, 4, 3, 320]), // results_batch.items.dsn.entry.labels
    optional(8, &[21, 4, 3, 2, 320]), // restore.message.record.entry.labels
    optional(8, &[24, 1, 4, 3, 320]), // return_recipients.results.dsn.entry.labels
    optional(8, &[57, 3, 3, 320]),    // notice.report.entry.labels
    // Idempotency keys. The leader itself removes one that is only `best_effort`.
    required(8, &[42, 1, 2, 340]), // apply_policy.documents.submitter.deduplicate
    required(8, &[47, 5, 2, 340]), // restore_cluster.documents.submitter.deduplicate
    required(8, &[10, 340]),       // enqueue.idempotency_key
    required(8, &[15, 4, 340]),    // results.dsn.idempotency_key
    required(8, &[18, 1, 4, 340]), // results_batch.items.dsn.idempotency_key
    required(8, &[24, 1, 4, 340]), // return_recipients.results.dsn.idempotency_key
    required(8, &[57, 3, 340]),    // notice.report.idempotency_key
    required(8, &[21, 3, 340]),    // restore.fates.keys
    // The keys of the HTTP API.
    required(8, &[42, 1, 2, 330]), // apply_policy.documents.submitter.api_keys
    required(8, &[47, 5, 2, 330]), // restore_cluster.documents.submitter.api_keys
    // Pick-up, and certified mail that excludes it.
    required(7, &[42, 1, 6, 270]), // apply_policy.documents.protection.pickup
    required(7, &[47, 5, 6, 270]), // restore_cluster.documents.protection.pickup
    required(7, &[42, 1, 6, 271]), // apply_policy.documents.protection.no_keys
    required(7, &[47, 5, 6, 271]), // restore_cluster.documents.protection.no_keys
    required(7, &[10, 2, 270]),    // enqueue.envelope.needs_signature
    required(7, &[15, 4, 2, 270]), // results.dsn.envelope.needs_signature
    required(7, &[18, 1, 4, 2, 270]), // results_batch.items.dsn.envelope.needs_signature
    required(7, &[21, 4, 3, 1, 270]), // restore.message.record.envelope.needs_signature
    required(7, &[24, 1, 4, 2, 270]), // return_recipients.results.dsn.envelope.needs_signature
    required(7, &[57, 3, 2, 270]), // notice.report.envelope.needs_signature
    // The subject and attachments that a proof names.
    required(7, &[42, 1, 1, 300]), // apply_policy.documents.domain.proof_manifest
    required(7, &[47, 5, 1, 300]), // restore_cluster.documents.domain.proof_manifest
    optional(7, &[10, 3, 300]),    // enqueue.entry.manifest
    optional(7, &[15, 4, 3, 300]), // results.dsn.entry.manifest
    optional(7, &[18, 1, 4, 3, 300]), // results_batch.items.dsn.entry.manifest
    optional(7, &[21, 4, 3, 2, 300]), // restore.message.record.entry.manifest
    optional(7, &[24, 1, 4, 3, 300]), // return_recipients.results.dsn.entry.manifest
    optional(7, &[57, 3, 3, 300]), // notice.report.entry.manifest
    // MTA-STS policies, and the keys and certificate of ACME.
    required(6, &[42, 1, 1, 200]), // apply_policy.documents.domain.mta_sts
    required(6, &[47, 5, 1, 200]), // restore_cluster.documents.domain.mta_sts
    required(6, &[47, 200]),       // restore_cluster.acme
    // Providers, and bulk mail.
    required(8, &[42, 1, 3, 380]), // apply_policy.documents.destination.mx
    required(8, &[47, 5, 3, 380]), // restore_cluster.documents.destination.mx
    required(8, &[42, 1, 2, 380]), // apply_policy.documents.submitter.bulk
    required(8, &[47, 5, 2, 380]), // restore_cluster.documents.submitter.bulk
    // The quota of a submitter.
    required(8, &[42, 1, 2, 370]), // apply_policy.documents.submitter.quota
    required(8, &[47, 5, 2, 370]), // restore_cluster.documents.submitter.quota
    // The style of a domain's mails to people.
    required(7, &[42, 1, 1, 290]), // apply_policy.documents.domain.letters
    required(7, &[47, 5, 1, 290]), // restore_cluster.documents.domain.letters
    // Suppression.
    required(8, &[42, 1, 2, 390]), // apply_policy.documents.submitter.suppress
    required(8, &[47, 5, 2, 390]), // restore_cluster.documents.submitter.suppress
    // Flow rules that ask for certified delivery.
    required(7, &[42, 1, 120, 3, 290]), // apply_policy.documents.flow.rules.certified
    required(7, &[47, 5, 120, 3, 290]), // restore_cluster.documents.flow.rules.certified
    // Without these, a receipt names no subject, and an offer that bounced stays open.
    optional(7, &[75, 290]), // offer_message.summary
    optional(7, &[76, 290]), // follow_offer.bounce
    optional(7, &[76, 291]), // follow_offer.explained
    optional(7, &[76, 292]), // follow_offer.receipt_sent
    // Flow documents, and what their rules record with a message.
    required(5, &[42, 1, 120]),       // apply_policy.documents.flow
    required(5, &[47, 5, 120]),       // restore_cluster.documents.flow
    required(5, &[10, 2, 120]),       // enqueue.envelope.flow
    required(5, &[10, 3, 120]),       // enqueue.entry.flow
    required(5, &[15, 4, 2, 120]),    // results.dsn.envelope.flow
    required(5, &[15, 4, 3, 120]),    // results.dsn.entry.flow
    required(5, &[18, 1, 4, 2, 120]), // results_batch.items.dsn.envelope.flow
    required(5, &[18, 1, 4, 3, 120]), // results_batch.items.dsn.entry.flow
    required(5, &[21, 4, 3, 1, 120]), // restore.message.record.envelope.flow
    required(5, &[21, 4, 3, 2, 120]), // restore.message.record.entry.flow
    required(5, &[24, 1, 4, 2, 120]), // return_recipients.results.dsn.envelope.flow
    required(5, &[24, 1, 4, 3, 120]), // return_recipients.results.dsn.entry.flow
    required(5, &[57, 3, 2, 120]),    // notice.report.envelope.flow
    required(5, &[57, 3, 3, 120]),    // notice.report.entry.flow
    // Alias domains, SRS, and submitters that are mail servers.
    required(6, &[42, 1, 1, 160]), // apply_policy.documents.domain.alias_of
    required(6, &[42, 1, 1, 161]), // apply_policy.documents.domain.srs
    required(6, &[42, 1, 2, 160]), // apply_policy.documents.submitter.default_domain
    required(6, &[42, 1, 2, 161]), // apply_policy.documents.submitter.listener
    required(6, &[42, 1, 2, 162]), // apply_policy.documents.submitter.forwards
    required(6, &[47, 5, 1, 160]), // restore_cluster.documents.domain.alias_of
    required(6, &[47, 5, 1, 161]), // restore_cluster.documents.domain.srs
    required(6, &[47, 5, 2, 160]), // restore_cluster.documents.submitter.default_domain
    required(6, &[47, 5, 2, 161]), // restore_cluster.documents.submitter.listener
    required(6, &[47, 5, 2, 162]), // restore_cluster.documents.submitter.forwards
    // Without these, forwarded mail keeps its sender.
    optional(6, &[10, 2, 160]),       // enqueue.envelope.srs
    optional(6, &[15, 4, 2, 160]),    // results.dsn.envelope.srs
    optional(6, &[18, 1, 4, 2, 160]), // results_batch.items.dsn.envelope.srs
    optional(6, &[21, 4, 3, 1, 160]), // restore.message.record.envelope.srs
    optional(6, &[24, 1, 4, 2, 160]), // return_recipients.results.dsn.envelope.srs
    optional(6, &[57, 3, 2, 160]),    // notice.report.envelope.srs
];

#[cfg(test)]
pub(super) fn is_listed(path: &[u32]) -> bool {
    let is_at = |a: &Addition| {
        path.strip_prefix(a.path)
            .is_some_and(|p| a.inner.contains(&p))
    };
    ADDITIONS.iter().any(is_at)
}

fn used_by(command: &[u8]) -> impl Iterator<Item = &'static Addition> {
    ADDITIONS
        .iter()
        .filter(|a| contains(command, a.path, a.inner))
}

/// Returns the highest cluster version among the additions that an encoded `Command` uses.
pub(super) fn highest_version(command: &[u8]) -> Option<u32> {
    used_by(command).map(|addition| addition.version).max()
}

/// Returns an encoded `Command` without the additions above `version`, or `None` if it uses none.
pub(super) fn remove_above(version: u32, command: &[u8]) -> Result<Option<Vec<u8>>, NeedsUpgrade> {
    let mut reduced: Option<Vec<u8>> = None;
    for addition in used_by(command).filter(|addition| addition.version > version) {
        if addition.is_required {
            return Err(NeedsUpgrade);
        }
        let current = reduced.as_deref().unwrap_or(command);
        reduced = Some(without(current, addition.path));
    }
    Ok(reduced)
}

/// Whether `message` has a field at `path` followed by one of the paths in `inner`.
fn contains(message: &[u8], path: &[u32], inner: &[&[u32]]) -> bool {
    let Some((number, rest)) = path.split_first() else {
        let is_set = |path: &&[u32]| path.is_empty() || contains(message, path, &[&[]]);
        return inner.iter().any(is_set);
    };
    let mut found = fields(message).filter(|f| f.number == *number);
    found.any(|f| contains(f.content.unwrap_or_default(), rest, inner))
}

fn without(message: &[u8], path: &[u32]) -> Vec<u8> {
    let mut out = Vec::with_capacity(message.len());
    for field in fields(message) {
        match (path, field.content) {
            ([last], _) if *last == field.number => {}
            ([number, rest @ ..], Some(content)) if *number == field.number => {
                let mut inner = without(content, rest);
                encode_key(field.number, WireType::LengthDelimited, &mut out);
                encode_varint(u64::try_from(inner.len()).unwrap_or(u64::MAX), &mut out);
                out.append(&mut inner);
            }
            _ => out.extend_from_slice(field.bytes),
        }
    }
    out
}
