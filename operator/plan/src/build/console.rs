//! The web console's configuration (docs/console.md) and Deployment.
use super::{
    BuildInput,
    config::{self, ADMIN_PROGRAM, CONFIG_DIR, IDENTITY},
    files::{self, Files},
    labels, meta,
    pod::{self, CONFIG_ANNOTATION, config_volume, read_only, secret_volume, some},
    selector, telemetry, template,
};
use crate::names::{CONSOLE, CONSOLE_PORT, METRICS_PORT};
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment},
        core::v1::{ConfigMap, Container, PodSpec, PodTemplateSpec},
    },
    apimachinery::pkg::{apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use sealane_crd::{Console, ConsoleOidc};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Name of the configuration file.
const CONFIG_KEY: &str = "console.yaml";

pub(super) fn config_map(i: &BuildInput<'_>, c: &Console) -> ConfigMap {
    let (settings, _) = settings(i, c);
    ConfigMap {
        metadata: meta(i.cluster, i.cluster.names().console_config(), CONSOLE),
        data: Some(BTreeMap::from([(CONFIG_KEY.to_owned(), config::yaml(&settings))])),
        ..ConfigMap::default()
    }
}

/// Builds the configuration, and returns it with the files that it refers to.
fn settings(i: &BuildInput<'_>, c: &Console) -> (Map<String, Value>, Files) {
    let ours = json!({
        "url": c.url.trim(),
        "listen": config::any(i, CONSOLE_PORT),
        "certificate": files::key_pair(&c.certificate),
        "controlPlane": config::seed_addresses(i),
        "identity": {
            "certificate": format!("{IDENTITY}/tls.crt"),
            "key": format!("{IDENTITY}/tls.key"),
            "ca": format!("{IDENTITY}/ca.crt"),
        },
        "oidc": oidc(&c.oidc),
        "roles": c.roles,
        "metricsListen": config::any(i, METRICS_PORT),
        "telemetry": telemetry::config(&i.cluster.spec().telemetry),
    });
    let mut settings = config::object(ours, &c.config);
    // Relay nodes that use ACME announce their names themselves.
    let relay = &i.cluster.spec().relay;
    if relay.certificate.acme.is_none() {
        settings.entry("hostnames").or_insert_with(|| json!([relay.hostname]));
    }
    let files = Files::resolve(&mut settings);
    (settings, files)
}

/// Builds the section `oidc`. Absent fields are left out, so that the console's defaults apply.
fn oidc(o: &ConsoleOidc) -> Map<String, Value> {
    let file = |name: &str, key: &str| json!({ "secretKeyRef": { "name": name, "key": key } });
    let secret = o.client_secret_ref.as_ref().map(|s| file(&s.name, &s.key));
    let ca = o.ca_secret.as_ref().map(|name| file(name, "ca.crt"));
    let fields = [
        ("issuer", json!(o.issuer.trim())),
        ("clientId", json!(o.client_id)),
        ("clientSecretFile", json!(secret)),
        ("ca", json!(ca)),
        ("scopes", json!(o.scopes)),
        ("groupsClaim", json!(o.groups_claim)),
        ("nameClaim", json!(o.name_claim)),
    ];
    let present = fields.into_iter().filter(|(_, value)| !value.is_null());
    present.map(|(name, value)| (name.to_owned(), value)).collect()
}

pub(super) fn deployment(i: &BuildInput<'_>, c: &Console) -> Deployment {
    let n = i.cluster.names();
    let (settings, files) = settings(i, c);
    let mut pod = telemetry::mount_secrets(pod_spec(i, c), &i.cluster.spec().telemetry);
    files.mount(&mut pod);
    template::apply(i.cluster, c.pod_template.as_ref(), &mut pod);
    let mut pod_labels = c.pod_labels.clone();
    pod_labels.extend(labels(n, CONSOLE));
    let mut annotations = c.pod_annotations.clone();
    annotations.insert(CONFIG_ANNOTATION.to_owned(), config::digest(&settings));
    Deployment {
        metadata: meta(i.cluster, n.console(), CONSOLE),
        spec: Some(DeploymentSpec {
            // Sessions are in memory, so a second pod would not know those of the first.
            replicas: Some(1),
            selector: selector(n, CONSOLE),
            // The old pod keeps serving if the new one cannot start, for example without its Secret.
            strategy: Some(DeploymentStrategy {
                type_: Some("RollingUpdate".to_owned()),
                rolling_update: Some(RollingUpdateDeployment {
                    max_surge: Some(IntOrString::Int(1)),
                    max_unavailable: Some(IntOrString::Int(0)),
                }),
            }),
            template: PodTemplateSpec {
                metadata: Some(ObjectMeta {
                    labels: Some(pod_labels),
                    annotations: Some(annotations),
                    ..ObjectMeta::default()
                }),
                spec: Some(pod),
            },
            ..DeploymentSpec::default()
        }),
        status: None,
    }
}

fn pod_spec(i: &BuildInput<'_>, c: &Console) -> PodSpec {
    let n = i.cluster.names();
    let pull_secrets = i.cluster.spec().image_pull_secrets.iter();
    PodSpec {
        service_account_name: Some(n.console()),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        security_context: Some(pod::pod_security()),
        image_pull_secrets: some(&pull_secrets.map(Into::into).collect::<Vec<_>>()),
        node_selector: (!c.node_selector.is_empty()).then(|| c.node_selector.clone()),
        tolerations: some(&c.tolerations),
        containers: vec![container(i, c)],
        volumes: Some(vec![
            config_volume("config", n.console_config()),
            secret_volume("identity", n.console_identity()),
        ]),
        ..PodSpec::default()
    }
}

fn container(i: &BuildInput<'_>, c: &Console) -> Container {
    Container {
        name: CONSOLE.to_owned(),
        // Like the relay nodes, this client is upgraded after the control plane.
        image: Some(i.relay_image.to_owned()),
        image_pull_policy: Some(i.cluster.spec().image_pull_policy.as_str().to_owned()),
        command: Some(vec![ADMIN_PROGRAM.to_owned()]),
        args: Some(vec!["console".to_owned(), format!("--config={CONFIG_DIR}/{CONFIG_KEY}")]),
        ports: Some(vec![pod::port("https", CONSOLE_PORT, None), pod::port("metrics", METRICS_PORT, None)]),
        resources: Some(c.resources.clone()),
        startup_probe: Some(pod::startup_probe(2)),
        liveness_probe: Some(pod::liveness_probe()),
        readiness_probe: Some(pod::readiness_probe()),
        security_context: Some(pod::container_security()),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(vec![read_only("config", CONFIG_DIR), read_only("identity", IDENTITY)]),
        ..Container::default()
    }
}
