//! Mounts the Secrets and ConfigMaps that a configuration refers to, and replaces each reference
//! with the path of its file. The operator never reads them.
use super::pod::{config_volume, read_only, secret_volume};
use crate::file_reference::FileReference;
use k8s_openapi::api::core::v1::{KeyToPath, PodSpec, Volume};
use sealane_crd::PublicCertificate;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// An object that is mounted as a directory.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Secret(String),
    ConfigMap(String),
}

impl Source {
    fn directory(&self) -> String {
        match self {
            Self::Secret(name) => format!("/etc/sealane/secrets/{name}"),
            Self::ConfigMap(name) => format!("/etc/sealane/configmaps/{name}"),
        }
    }

    /// Builds a volume with only `keys`. The Secret of a CA's certificate may also hold its key.
    fn volume(&self, volume: &str, keys: &BTreeSet<String>) -> Volume {
        let item = |key: &String| KeyToPath { key: key.clone(), path: key.clone(), mode: None };
        let items = Some(keys.iter().map(item).collect());
        let mut volume = match self {
            Self::Secret(name) => secret_volume(volume, name.clone()),
            Self::ConfigMap(name) => config_volume(volume, name.clone()),
        };
        if let Some(secret) = &mut volume.secret {
            secret.items = items;
        } else if let Some(config_map) = &mut volume.config_map {
            config_map.items = items;
        }
        volume
    }
}

/// The keys that a configuration needs of each object.
#[derive(Debug, Default)]
pub(super) struct Files(BTreeMap<Source, BTreeSet<String>>);

impl Files {
    /// Replaces all references in `config` with paths, and returns the files that they need.
    pub(super) fn resolve(config: &mut Map<String, Value>) -> Self {
        let mut files = Self::default();
        config.values_mut().for_each(|value| files.visit(value));
        files
    }

    fn visit(&mut self, value: &mut Value) {
        match (FileReference::parse(value), value) {
            (Ok(reference), value) => *value = json!(self.add(reference)),
            (_, Value::Object(fields)) => fields.values_mut().for_each(|v| self.visit(v)),
            (_, Value::Array(items)) => items.iter_mut().for_each(|v| self.visit(v)),
            _ => {}
        }
    }

    /// Adds a file, and returns its path in the container.
    pub(super) fn add(&mut self, reference: FileReference) -> String {
        let (source, key) = match reference {
            FileReference::SecretKeyRef { name, key } => (Source::Secret(name), key),
            FileReference::ConfigMapKeyRef { name, key } => (Source::ConfigMap(name), key),
        };
        let path = format!("{}/{key}", source.directory());
        self.0.entry(source).or_default().insert(key);
        path
    }

    /// Adds a key of a Secret, and returns its path in the container.
    pub(super) fn add_secret(&mut self, name: &str, key: &str) -> String {
        let name = name.to_owned();
        let key = key.to_owned();
        self.add(FileReference::SecretKeyRef { name, key })
    }

    /// Adds the volumes to `pod`, and mounts them in its first container.
    pub(super) fn mount(&self, pod: &mut PodSpec) {
        let container = pod.containers.first_mut().expect("a pod has a container");
        for (n, (source, keys)) in self.0.iter().enumerate() {
            // An object's name may be too long for a volume, or contain dots.
            let name = format!("sealane-file-{n}");
            let volumes = pod.volumes.get_or_insert_default();
            volumes.push(source.volume(&name, keys));
            let mounts = container.volume_mounts.get_or_insert_default();
            mounts.push(read_only(&name, &source.directory()));
        }
    }
}

/// Returns the fields `certificate` and `key`, as references to a Secret of type kubernetes.io/tls.
pub(super) fn key_pair(secret: &PublicCertificate) -> Value {
    let entry = |key: &str| FileReference::SecretKeyRef { name: secret.secret_name.clone(), key: key.to_owned() };
    json!({ "certificate": entry("tls.crt"), "key": entry("tls.key") })
}
