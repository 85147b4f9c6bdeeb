//! Adds `trace_id` and `span_id` to the log lines that are written during a trace. The names and
//! their place follow "Trace Context in non-OTLP Log Formats" in OpenTelemetry's specification.
use super::{LogFormat, context};
use std::fmt;
use tracing::{Event, Subscriber};
use tracing_subscriber::{
    fmt::{FmtContext, FormatEvent, FormatFields, format::Writer},
    registry::LookupSpan,
};

/// A formatter that extends the lines of `inner`.
#[derive(Debug)]
pub(super) struct WithTraceIds<F> {
    inner: F,
    format: LogFormat,
}

impl<F> WithTraceIds<F> {
    pub(super) fn text(inner: F) -> Self {
        let format = LogFormat::Text;
        Self { inner, format }
    }

    pub(super) fn json(inner: F) -> Self {
        let format = LogFormat::Json;
        Self { inner, format }
    }
}

impl<S, N, F> FormatEvent<S, N> for WithTraceIds<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, cx: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let Some(span) = context::active_span() else {
            return self.inner.format_event(cx, out, event);
        };
        let mut line = String::with_capacity(512);
        self.inner.format_event(cx, Writer::new(&mut line), event)?;
        let line = line.trim_end_matches('\n');
        let trace = span.trace_id();
        let span = span.span_id();
        match self.format {
            LogFormat::Text => writeln!(out, "{line} trace_id={trace} span_id={span}"),
            LogFormat::Json => {
                let members = line.strip_suffix('}').ok_or(fmt::Error)?;
                writeln!(out, r#"{members},"trace_id":"{trace}","span_id":"{span}"}}"#)
            }
        }
    }
}
