//! Connects spans across processes, by W3C Trace Context.
use opentelemetry::{
    Context, ContextGuard,
    propagation::{Extractor, Injector, TextMapPropagator},
    trace::{SpanContext, TraceContextExt},
};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use sealane_types::TraceContext;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

struct Carrier(TraceContext);

impl Injector for Carrier {
    fn set(&mut self, key: &str, value: String) {
        match key {
            "traceparent" => self.0.traceparent = value,
            "tracestate" => self.0.tracestate = value,
            _ => {}
        }
    }
}

impl Extractor for Carrier {
    fn get(&self, key: &str) -> Option<&str> {
        match key {
            "traceparent" => Some(&self.0.traceparent),
            "tracestate" => Some(&self.0.tracestate),
            _ => None,
        }
    }
    fn keys(&self) -> Vec<&str> {
        vec!["traceparent", "tracestate"]
    }
}

/// The W3C context of `span`, for another process to continue; empty if it is not traced.
pub fn current_context(span: &Span) -> TraceContext {
    let context = span.context();
    if !context.span().span_context().is_valid() {
        return TraceContext::default();
    }
    let mut carrier = Carrier(TraceContext::default());
    TraceContextPropagator::new().inject_context(&context, &mut carrier);
    carrier.0
}

/// Makes `span` a child of a span of another process. Call it before the span is entered.
pub fn set_parent(span: &Span, parent: &TraceContext) {
    if parent.traceparent.is_empty() {
        return;
    }
    let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &Carrier(parent.clone()));
    let _ = span.set_parent(context);
}

/// Links `span` to the span that a client names in `traceparent`, unless that value is malformed.
///
/// A link, unlike a parent, leaves the trace id and the sampling decision to us.
pub fn link(span: &Span, traceparent: &str) {
    if let Some(linked) = parse_traceparent(traceparent) {
        span.add_link(linked);
    }
}

fn parse_traceparent(value: &str) -> Option<SpanContext> {
    // The SDK accepts parts of any length, and a plus sign (W3C Trace Context section 3.2.2).
    let mut parts = value.trim().split('-');
    let is_well_formed = [2, 32, 16, 2].into_iter().all(|digits| {
        let is_hex = |part: &str| part.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        parts.next().is_some_and(|p| p.len() == digits && is_hex(p))
    });
    if !is_well_formed {
        return None;
    }
    let carrier = Carrier(TraceContext { traceparent: value.to_owned(), tracestate: String::new() });
    let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &carrier);
    Some(context.span().span_context().clone()).filter(SpanContext::is_valid)
}

/// Opens `span` only if the caller runs inside a trace. Work that serves both messages and
/// housekeeping uses this, so that housekeeping starts no traces.
pub fn child(span: impl FnOnce() -> Span) -> Span {
    if Context::map_current(TraceContextExt::has_active_span) { span() } else { Span::none() }
}

/// Makes this thread's log lines carry the trace id of `span`, but none of its fields, until the
/// guard is dropped.
#[must_use]
pub fn attach(span: &Span) -> Option<ContextGuard> {
    (!span.is_disabled()).then(|| span.context().attach())
}

/// Returns the ids of the span in which the caller runs.
pub(super) fn active_span() -> Option<SpanContext> {
    Context::map_current(|context| {
        let span = context.span();
        Some(span.span_context()).filter(|ids| ids.is_valid()).cloned()
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    const SPAN: &str = "00f067aa0ba902b7";

    #[test]
    fn only_a_well_formed_traceparent_is_read() {
        for good in [
            format!("00-{TRACE}-{SPAN}-01"),
            format!(" 00-{TRACE}-{SPAN}-00\r\n"),
            format!("01-{TRACE}-{SPAN}-01-of-a-later-version"),
        ] {
            let ids = parse_traceparent(&good).unwrap();
            assert_eq!(ids.trace_id().to_string(), TRACE);
            assert_eq!(ids.span_id().to_string(), SPAN);
        }
        for bad in [
            String::new(),
            "00-1-2-01".to_owned(),
            format!("00-{TRACE}-{SPAN}"),
            format!("00-{TRACE}-{SPAN}-+1"),
            format!("00-{TRACE}-{SPAN}-01-more"),
            format!("ff-{TRACE}-{SPAN}-01"),
            format!("00-{}-{SPAN}-01", TRACE.to_uppercase()),
            format!("00-{}-{SPAN}-01", "0".repeat(32)),
            format!("00-{TRACE}-{}-01", "0".repeat(16)),
        ] {
            assert_eq!(parse_traceparent(&bad), None, "{bad}");
        }
    }
}
