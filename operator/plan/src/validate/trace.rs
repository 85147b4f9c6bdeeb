//! Validates `spec.controlPlane.trace`.
use super::{Errors, object_name};
use crate::trace_log;
use sealane_config::ServiceUrl;
use sealane_crd::RelayClusterSpec;
use sealane_evidence::{KeyError, witness};

pub(super) fn check(e: &mut Errors, spec: &RelayClusterSpec) {
    let witnesses = trace_log::witnesses(spec);
    let field = |n: usize| format!("controlPlane.trace.witnesses[{n}]");
    let before = e.0.len();
    for (n, w) in witnesses.iter().enumerate() {
        for (name, word) in [("name", &*w.name), ("key", w.key.trim())] {
            let is_word = !word.is_empty() && !word.contains(char::is_whitespace);
            e.check(is_word, &format!("{}.{name}", field(n)), "must be one word");
        }
        if let Err(why) = ServiceUrl::confidential(&w.url) {
            e.check(false, &format!("{}.url", field(n)), why);
        }
    }
    // Only now is each witness known to be one line of the file.
    let file = trace_log::witness_file(witnesses).filter(|_| e.0.len() == before);
    if let Some(Err(KeyError::Line(line, why))) = file.map(|file| witness::parse(&file)) {
        e.check(false, &format!("{}.key", field(line - 1)), why);
    }

    if let Some(publication) = trace_log::publication(spec) {
        let field = "controlPlane.trace.publish.certificate.secretName";
        object_name(e, field, &publication.certificate.secret_name);
    }
    let configured = spec.control_plane.config.get("trace");
    for (name, ours, is_set) in [
        ("listen", "publish", trace_log::publication(spec).is_some()),
        ("witnesses", "witnesses", !witnesses.is_empty()),
    ] {
        e.check(
            !is_set || configured.and_then(|trace| trace.get(name)).is_none(),
            &format!("controlPlane.config.trace.{name}"),
            format!("is set by the operator, from controlPlane.trace.{ours}: remove it here"),
        );
    }
}
