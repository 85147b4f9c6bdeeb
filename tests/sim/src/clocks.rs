//! Skewed wall clocks, one per simulated host.
//!
//! turmoil runs one host at a time and names it in a tracing span. A subscriber layer reads that
//! name to select the clock.
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tracing::{
    Subscriber,
    field::{Field, Visit},
    span::{Attributes, Id},
};
use tracing_subscriber::{Layer, filter::filter_fn, layer::Context, registry::LookupSpan};

static CLOCKS: Mutex<Clocks> = Mutex::new(Clocks { current: String::new(), skew_ms: BTreeMap::new() });

struct Clocks {
    current: String,
    skew_ms: BTreeMap<String, i64>,
}

/// Sets the offset of a host's wall clock, in milliseconds.
pub(crate) fn skew(host: &str, ms: i64) {
    let mut c = CLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    c.skew_ms.insert(host.to_owned(), ms);
}

/// Returns the name of the host that is running.
pub(crate) fn host() -> String {
    CLOCKS.lock().unwrap_or_else(PoisonError::into_inner).current.clone()
}

pub(crate) fn skewed(now: Duration) -> Duration {
    let c = CLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
    match c.skew_ms.get(&c.current).copied().unwrap_or(0) {
        ms if ms >= 0 => now + Duration::from_millis(ms.unsigned_abs()),
        ms => now.saturating_sub(Duration::from_millis(ms.unsigned_abs())),
    }
}

/// Returns the tracing layer that tracks which host is running. Without its filter, every span and
/// event of the product would be enabled.
pub(crate) fn current_host<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    CurrentHost.with_filter(filter_fn(|metadata| metadata.name() == "node"))
}

struct CurrentHost;

struct Name(String);

#[derive(Default)]
struct Named(Option<String>);

impl Visit for Named {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "name" {
            self.0 = Some(value.to_owned());
        }
    }
    fn record_debug(&mut self, _: &Field, _: &dyn std::fmt::Debug) {}
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for CurrentHost {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut named = Named::default();
        attributes.record(&mut named);
        if let (Some(name), Some(span)) = (named.0, context.span(id)) {
            span.extensions_mut().insert(Name(name));
        }
    }
    fn on_enter(&self, id: &Id, context: Context<'_, S>) {
        if let Some(span) = context.span(id)
            && let Some(Name(name)) = span.extensions().get::<Name>()
        {
            let mut c = CLOCKS.lock().unwrap_or_else(PoisonError::into_inner);
            c.current.clone_from(name);
        }
    }
}
