//! Turns the events of `tracing` into the log records of OpenTelemetry.
use super::{
    SCOPE, context,
    export::{self, Queue},
};
use opentelemetry::logs::{AnyValue, LogRecord, Logger, LoggerProvider, Severity};
use opentelemetry_sdk::logs::{SdkLogRecord, SdkLogger, SdkLoggerProvider};
use std::{fmt::Debug, time::SystemTime};
use tracing::{
    Event, Level, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{Layer, layer::Context};

/// The length in bytes at which a value is cut off, so that the queue is bounded in bytes too.
const MAX_VALUE_BYTES: usize = 2048;

/// A layer that queues each event for export.
#[derive(Debug)]
pub(super) struct LogLayer {
    queue: Queue<SdkLogRecord>,
    /// The SDK's only way to create a record.
    logger: SdkLogger,
}

impl LogLayer {
    pub(super) fn new(queue: Queue<SdkLogRecord>) -> Self {
        let logger = SdkLoggerProvider::builder().build().logger(SCOPE);
        Self { queue, logger }
    }
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // Exporting what the exporter logs could cause more of it, without end.
        if !export::is_exporter_thread() {
            self.queue.push(|| record(&self.logger, event));
        }
    }
}

fn record(logger: &SdkLogger, event: &Event<'_>) -> SdkLogRecord {
    let level = *event.metadata().level();
    let severity = match level {
        Level::ERROR => Severity::Error,
        Level::WARN => Severity::Warn,
        Level::INFO => Severity::Info,
        Level::DEBUG => Severity::Debug,
        Level::TRACE => Severity::Trace,
    };
    let mut record = logger.create_log_record();
    let now = SystemTime::now();
    record.set_timestamp(now);
    record.set_observed_timestamp(now);
    record.set_severity_number(severity);
    record.set_severity_text(level.as_str());
    // The target becomes the name of the instrumentation scope.
    record.set_target(event.metadata().target());
    if let Some(span) = context::active_span() {
        record.set_trace_context(span.trace_id(), span.span_id(), Some(span.trace_flags()));
    }
    let mut fields = Fields(record);
    event.record(&mut fields);
    fields.0
}

/// A visitor that makes the message the body, and all other fields attributes.
struct Fields(SdkLogRecord);

impl Fields {
    fn add(&mut self, field: &Field, value: AnyValue) {
        match field.name() {
            "message" => self.0.set_body(value),
            name => self.0.add_attribute(name.trim_start_matches("r#"), value),
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, printable(value).into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        match i64::try_from(value) {
            Ok(value) => self.record_i64(field, value),
            Err(_) => self.record_debug(field, &value),
        }
    }
}

/// Shortens `text` and escapes its control characters, because peers choose some values.
fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len().min(MAX_VALUE_BYTES));
    for c in text.chars() {
        if out.len() >= MAX_VALUE_BYTES {
            out.push('…');
            break;
        } else if c.is_control() {
            out.extend(c.escape_debug());
        } else {
            out.push(c);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_bounded_and_has_no_control_characters() {
        assert_eq!(printable("jörg\r\n\u{1b}[2J"), r"jörg\r\n\u{1b}[2J");
        let long = printable(&"ö".repeat(MAX_VALUE_BYTES));
        assert_eq!(long, "ö".repeat(MAX_VALUE_BYTES / 2) + "…");
    }
}
