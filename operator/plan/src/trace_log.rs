//! What `spec.controlPlane.trace` asks for.
use sealane_crd::{RelayClusterSpec, TracePublication, Witness};

pub(crate) fn publication(spec: &RelayClusterSpec) -> Option<&TracePublication> {
    spec.control_plane.trace.as_ref()?.publish.as_ref()
}

pub(crate) fn witnesses(spec: &RelayClusterSpec) -> &[Witness] {
    let trace = spec.control_plane.trace.as_ref();
    trace.map_or(&[], |trace| &trace.witnesses)
}

/// Returns the URL of the time-stamping authority in `controlPlane.config`.
pub(crate) fn timestamps(spec: &RelayClusterSpec) -> Option<&str> {
    let trace = spec.control_plane.config.get("trace")?;
    trace.get("timestamps")?.as_str()
}

/// Returns the content of the file that `trace.witnesses` names, or `None` without witnesses.
pub(crate) fn witness_file(witnesses: &[Witness]) -> Option<String> {
    let line = |w: &Witness| format!("witness {} {} {}\n", w.name, w.key.trim(), w.url.trim());
    (!witnesses.is_empty()).then(|| witnesses.iter().map(line).collect())
}
