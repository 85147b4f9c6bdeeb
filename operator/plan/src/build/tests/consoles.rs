//! Tests of the objects for the web console.
use super::{
    features::{built, file},
    full, objects, raw, resource, yaml,
};
use crate::validate::validate;
use serde_json::{Value, json};

fn with_console() -> Value {
    let mut spec = full();
    spec["console"] = json!({
        "url": "https://console.example.org",
        "certificate": {"secretName": "console-tls"},
        "oidc": {
            "issuer": "https://login.example.org:8444/realms/staff",
            "clientId": "sealane",
            "clientSecretRef": {"name": "oidc", "key": "secret"},
            "caSecret": "company-ca",
            "nameClaim": "sub",
        },
        "roles": [
            {"group": "mail-admins", "role": "admin"},
            {"group": "shop", "role": "helpdesk", "domains": ["shop.example"]},
        ],
        "config": {"sessions": {"lifetime": "4h"}, "nameServer": "192.0.2.53:5335"},
        "serviceType": "LoadBalancer",
        "egressPorts": [8080],
    });
    spec
}

fn with(pointer: &str, value: Value) -> Value {
    let mut spec = with_console();
    *spec["console"].pointer_mut(pointer).unwrap() = value;
    spec
}

#[test]
fn the_objects_of_the_console() {
    let mut all = objects(&raw(&with_console()), true);
    all.retain(|o| o.metadata.name.as_ref().unwrap().contains("-console"));
    insta::assert_snapshot!("console", yaml(&all));
}

#[test]
fn the_console_changes_only_who_may_reach_the_control_plane() {
    let after = objects(&raw(&with_console()), true);
    let mut changed = objects(&raw(&full()), true);
    changed.retain(|o| !after.contains(o));
    let changed: Vec<Value> = changed.iter().map(|o| json!(o)).collect();
    assert_eq!(changed, [built(&full(), "NetworkPolicy/mail-control")]);
    let policy = built(&with_console(), "NetworkPolicy/mail-control");
    let caller = &policy["spec"]["ingress"][0]["from"][3]["podSelector"]["matchLabels"];
    assert_eq!(caller["app.kubernetes.io/component"], "console");
}

#[test]
fn the_configuration_has_the_limits_of_roles_and_only_the_paths_of_secrets() {
    let spec = with_console();
    let config = file(&spec, "mail-console-config", "console.yaml");
    assert_eq!(config["roles"], spec["console"]["roles"]);
    assert_eq!(config["oidc"]["clientSecretFile"], "/etc/sealane/secrets/oidc/secret");
}

#[test]
fn the_host_names_default_to_that_of_the_relay_nodes() {
    let names = |spec: &Value| file(spec, "mail-console-config", "console.yaml")["hostnames"].clone();
    assert_eq!(names(&with_console()), json!(["mx.example.org"]));
    let own = with("/config", json!({"hostnames": ["mx2.example.org"]}));
    assert_eq!(names(&own), json!(["mx2.example.org"]));
}

#[test]
fn sessions_end_for_a_change_of_roles_but_not_when_the_control_plane_grows() {
    let deployment = |spec: &Value| built(spec, "Deployment/mail-console");
    let before = deployment(&with_console());
    assert_ne!(before, deployment(&with("/roles/0/role", json!("viewer"))));
    let mut grown = with_console();
    grown["controlPlane"]["replicas"] = json!(7);
    assert_eq!(before, deployment(&grown));
}

#[test]
fn the_service_has_the_port_of_the_url() {
    let spec = with("/url", json!("https://Console.Example.org:9443/"));
    let service = built(&spec, "Service/mail-console");
    assert_eq!(service["spec"]["ports"][0]["port"], 9443);
}

#[test]
fn a_mistake_names_its_field_and_repeats_no_secret() {
    for (pointer, value, field) in [
        ("/url", json!("http://127.0.0.1"), "url"),
        ("/url", json!("https://example.org/console"), "url"),
        ("/oidc/issuer", json!("https://a:hunter2@example.org"), "oidc.issuer"),
        ("/oidc/issuer", json!("https://example.org/.well-known/x"), "oidc.issuer"),
        ("/oidc/nameClaim", json!(""), "oidc.nameClaim"),
        ("/oidc/clientSecretRef/key", json!("hunter2/"), "oidc.clientSecretRef"),
        ("/roles", json!([]), "roles"),
        ("/roles/1/domains", json!([]), "roles[1].domains"),
        ("/roles/1/domains", json!(["no domain"]), "roles[1]"),
        ("/egressPorts", json!([0]), "egressPorts"),
        ("/config", json!({"listen": "0.0.0.0:1"}), "config.listen"),
        ("/config/sessions/lifetime", json!("0s"), "config.sessions.lifetime"),
    ] {
        let errors = validate(&resource(&with(pointer, value))).unwrap_err();
        let fields: Vec<String> = errors.iter().map(|e| e.field.clone()).collect();
        assert_eq!(fields, [format!("spec.console.{field}")]);
        assert!(!errors[0].reason.contains("hunter2"), "{errors:?}");
    }
}
