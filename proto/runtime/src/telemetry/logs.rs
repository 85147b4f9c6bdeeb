//! Turns the events of `tracing` into the log records of OTLP.
use super::{
    context,
    export::{self, Queue},
};
use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value::Value},
    logs::v1::{LogRecord, ResourceLogs, ScopeLogs, SeverityNumber},
    resource::v1::Resource,
};
use std::{collections::BTreeMap, fmt::Debug};
use tracing::{
    Event, Level, Subscriber,
    field::{Field, Visit},
};
use tracing_subscriber::{Layer, layer::Context};

/// The length in bytes at which a value is cut off, so that the queue is bounded in bytes too.
const MAX_VALUE_BYTES: usize = 2048;

/// A log record, and the module that wrote it.
#[derive(Debug)]
pub(super) struct Record {
    target: &'static str,
    record: LogRecord,
}

/// A layer that queues each event for export.
#[derive(Debug)]
pub(super) struct LogLayer(Queue<Record>);

impl LogLayer {
    pub(super) fn new(queue: Queue<Record>) -> Self {
        Self(queue)
    }
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // Exporting what the exporter logs could cause more of it, without end.
        if !export::is_exporter_thread() {
            self.0.push(|| record(event));
        }
    }
}

fn record(event: &Event<'_>) -> Record {
    let level = *event.metadata().level();
    let severity = match level {
        Level::ERROR => SeverityNumber::Error,
        Level::WARN => SeverityNumber::Warn,
        Level::INFO => SeverityNumber::Info,
        Level::DEBUG => SeverityNumber::Debug,
        Level::TRACE => SeverityNumber::Trace,
    };
    let now = export::now_nanos();
    let mut fields = Fields(LogRecord {
        time_unix_nano: now,
        observed_time_unix_nano: now,
        severity_number: severity.into(),
        severity_text: level.as_str().to_owned(),
        ..LogRecord::default()
    });
    event.record(&mut fields);
    let Fields(mut record) = fields;
    if let Some(span) = context::active_span() {
        record.trace_id = span.trace_id().to_bytes().into();
        record.span_id = span.span_id().to_bytes().into();
        record.flags = span.trace_flags().to_u8().into();
    }
    let target = event.metadata().target();
    Record { target, record }
}

/// A visitor that makes the message the body, and all other fields attributes.
struct Fields(LogRecord);

impl Fields {
    fn add(&mut self, field: &Field, value: Value) {
        let value = Some(AnyValue { value: Some(value) });
        match field.name() {
            "message" => self.0.body = value,
            name => self.0.attributes.push(KeyValue {
                key: name.trim_start_matches("r#").to_owned(),
                value,
                ..KeyValue::default()
            }),
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, Value::StringValue(printable(value)));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, Value::BoolValue(value));
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, Value::DoubleValue(value));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, Value::IntValue(value));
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

/// Groups the records by module, which becomes their instrumentation scope.
pub(super) fn encode(resource: Resource, records: Vec<Record>) -> ResourceLogs {
    let mut by_target: BTreeMap<&str, Vec<LogRecord>> = BTreeMap::new();
    for Record { target, record } in records {
        by_target.entry(target).or_default().push(record);
    }
    let scopes = by_target
        .into_iter()
        .map(|(target, log_records)| ScopeLogs {
            scope: Some(InstrumentationScope {
                name: target.to_owned(),
                ..InstrumentationScope::default()
            }),
            log_records,
            ..ScopeLogs::default()
        });
    ResourceLogs {
        resource: Some(resource),
        scope_logs: scopes.collect(),
        ..ResourceLogs::default()
    }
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
