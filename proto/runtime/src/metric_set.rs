//! The declaration of Prometheus metrics.

/// Declares a struct of metrics, each with its help text, its name and its field. A metric that has no
/// default gets its value after `=`. The sets after `with` are registered together with this one.
///
/// ```
/// use prometheus_client::{metrics::counter::Counter, registry::Registry};
///
/// sealane_runtime::metric_set! {
///     struct QueueMetrics {
///         /// Leases granted
///         "sealane_leases" => leases: Counter,
///     }
/// }
/// QueueMetrics::register(&mut Registry::default()).leases.inc();
/// ```
#[macro_export]
macro_rules! metric_set {
    (
        $(#[$attribute:meta])* $vis:vis struct $set:ident {
            $($(#[doc = $help:literal])+ $name:literal => $field_vis:vis $field:ident: $metric:ty $(= $value:expr)?,)*
        } $(with { $($part_vis:vis $part:ident: $part_type:ty,)* })?
    ) => {
        $(#[$attribute])*
        $vis struct $set {
            $($(#[doc = $help])+ $field_vis $field: $metric,)*
            $($($part_vis $part: $part_type,)*)?
        }

        impl Default for $set {
            fn default() -> Self {
                Self {
                    $($field: $crate::metric_set!(@value $($value)?),)*
                    $($($part: Default::default(),)*)?
                }
            }
        }

        #[allow(dead_code, reason = "a set needs only one of the two")]
        impl $set {
            /// Creates the metrics, and registers them.
            $vis fn register(registry: &mut ::prometheus_client::registry::Registry) -> Self {
                let set = Self::default();
                set.add_to(registry);
                set
            }

            /// Registers the metrics.
            $vis fn add_to(&self, registry: &mut ::prometheus_client::registry::Registry) {
                $(registry.register($name, concat!($($help),+).trim(), self.$field.clone());)*
                $($(self.$part.add_to(registry);)*)?
            }
        }
    };
    (@value) => { Default::default() };
    (@value $value:expr) => { $value };
}
