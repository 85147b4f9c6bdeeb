//! A `podTemplate` in the types of the Kubernetes API.
use k8s_openapi::api::core::v1::{
    Affinity, Container, EnvFromSource, EnvVar, HostAlias, PodDNSConfig, PodSecurityContext, TopologySpreadConstraint,
    Volume, VolumeMount,
};
use sealane_crd::{KubernetesObject, PodTemplate};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

/// The fields of [`PodTemplate`], parsed.
#[derive(Debug, Default)]
pub(crate) struct PodAdditions {
    pub(crate) env: Vec<EnvVar>,
    pub(crate) env_from: Vec<EnvFromSource>,
    pub(crate) volume_mounts: Vec<VolumeMount>,
    pub(crate) volumes: Vec<Volume>,
    pub(crate) init_containers: Vec<Container>,
    pub(crate) sidecars: Vec<Container>,
    pub(crate) affinity: Option<Affinity>,
    pub(crate) topology_spread_constraints: Vec<TopologySpreadConstraint>,
    pub(crate) security_context: Option<PodSecurityContext>,
    pub(crate) host_aliases: Vec<HostAlias>,
    pub(crate) dns_config: Option<PodDNSConfig>,
    pub(crate) runtime_class_name: Option<String>,
    pub(crate) scheduler_name: Option<String>,
}

/// A part of a [`PodTemplate`] that is not what Kubernetes expects there.
#[derive(Debug)]
pub(crate) struct Malformed {
    /// Its path, from `podTemplate`.
    pub(crate) field: String,
    pub(crate) reason: String,
}

impl TryFrom<&PodTemplate> for PodAdditions {
    type Error = Malformed;

    fn try_from(t: &PodTemplate) -> Result<Self, Malformed> {
        Ok(Self {
            env: list("env", &t.env)?,
            env_from: list("envFrom", &t.env_from)?,
            volume_mounts: list("volumeMounts", &t.volume_mounts)?,
            volumes: list("volumes", &t.volumes)?,
            init_containers: list("initContainers", &t.init_containers)?,
            sidecars: list("sidecars", &t.sidecars)?,
            affinity: optional("affinity", t.affinity.as_ref())?,
            topology_spread_constraints: list("topologySpreadConstraints", &t.topology_spread_constraints)?,
            security_context: optional("securityContext", t.security_context.as_ref())?,
            host_aliases: list("hostAliases", &t.host_aliases)?,
            dns_config: optional("dnsConfig", t.dns_config.as_ref())?,
            runtime_class_name: t.runtime_class_name.clone(),
            scheduler_name: t.scheduler_name.clone(),
        })
    }
}

fn list<T: DeserializeOwned + Serialize>(field: &str, items: &[KubernetesObject]) -> Result<Vec<T>, Malformed> {
    let item = |(n, object)| parse(&format!("{field}[{n}]"), object);
    items.iter().enumerate().map(item).collect()
}

fn optional<T: DeserializeOwned + Serialize>(
    field: &str,
    object: Option<&KubernetesObject>,
) -> Result<Option<T>, Malformed> {
    object.map(|object| parse(field, object)).transpose()
}

fn parse<T: DeserializeOwned + Serialize>(field: &str, object: &KubernetesObject) -> Result<T, Malformed> {
    let mut given = json!(object);
    quote_quantities(&mut given);
    let parsed = T::deserialize(&given).map_err(|e| Malformed { field: field.to_owned(), reason: e.to_string() })?;
    // The API's types skip unknown fields, so a misspelt one would silently have no effect.
    match dropped_field(&given, &json!(parsed)) {
        None => Ok(parsed),
        Some(path) => Err(Malformed {
            field: format!("{field}{path}"),
            reason: "there is no such field in Kubernetes 1.34".to_owned(),
        }),
    }
}

/// Turns `cpu: 1` into `cpu: "1"`. Kubernetes accepts both, but `Quantity` only the string.
fn quote_quantities(value: &mut Value) {
    fn quote(amount: &mut Value) {
        if amount.is_number() {
            *amount = Value::String(amount.to_string());
        }
    }
    match value {
        Value::Array(items) => items.iter_mut().for_each(quote_quantities),
        Value::Object(fields) => {
            for (name, value) in fields {
                match (name.as_str(), value) {
                    ("requests" | "limits", Value::Object(amounts)) => amounts.values_mut().for_each(quote),
                    ("sizeLimit" | "divisor", amount) => quote(amount),
                    (_, other) => quote_quantities(other),
                }
            }
        }
        _ => {}
    }
}

/// Returns the path of the first field of `given` that `kept` lacks.
fn dropped_field(given: &Value, kept: &Value) -> Option<String> {
    match given {
        Value::Object(fields) => {
            let mut set = fields.iter().filter(|(_, value)| !value.is_null());
            set.find_map(|(name, value)| match kept.get(name) {
                None => Some(format!(".{name}")),
                Some(kept) => dropped_field(value, kept).map(|rest| format!(".{name}{rest}")),
            })
        }
        Value::Array(items) => items
            .iter()
            .enumerate()
            .find_map(|(n, item)| dropped_field(item, kept.get(n)?).map(|rest| format!("[{n}]{rest}"))),
        _ => None,
    }
}
