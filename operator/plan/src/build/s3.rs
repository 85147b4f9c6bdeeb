//! Gives a container access to S3, through the variables of `docs/s3.md`.
use super::{
    files::Files,
    network::port_of,
    pod::{read_only, variable},
};
use k8s_openapi::api::core::v1::{
    Container, EnvVar, EnvVarSource, ProjectedVolumeSource, SecretKeySelector, ServiceAccountTokenProjection, Volume,
    VolumeProjection,
};
use sealane_crd::{S3Location, WebIdentity};
use std::collections::BTreeSet;

const TOKEN_VOLUME: &str = "sealane-web-identity";
const TOKEN_DIRECTORY: &str = "/etc/sealane/web-identity";
const SESSION_TOKEN: &str = "AWS_SESSION_TOKEN";

pub(super) fn configure(s3: &S3Location, container: &mut Container, volumes: &mut Vec<Volume>, files: &mut Files) {
    let env = container.env.get_or_insert_default();
    let mut set = |name, value: Option<String>| env.extend(value.map(|v| variable(name, v)));
    set("AWS_REGION", s3.region.clone());
    set("AWS_ENDPOINT_URL_S3", s3.endpoint.clone());
    let ca = s3.ca_secret.as_ref();
    set("AWS_CA_BUNDLE", ca.map(|ca| files.add_secret(ca, "ca.crt")));
    if let Some(identity) = &s3.web_identity {
        let token = format!("{TOKEN_DIRECTORY}/token");
        set("AWS_WEB_IDENTITY_TOKEN_FILE", Some(token));
        set("AWS_ROLE_ARN", Some(identity.role_arn.clone()));
        set("AWS_ENDPOINT_URL_STS", identity.sts_endpoint.clone());
        volumes.push(token_volume(identity));
        let mounts = container.volume_mounts.get_or_insert_default();
        mounts.push(read_only(TOKEN_VOLUME, TOKEN_DIRECTORY));
    }
    if let Some(secret) = &s3.credentials_secret_ref {
        let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", SESSION_TOKEN];
        env.extend(keys.map(|key| credential(&secret.name, key)));
    }
}

/// Returns the TCP ports of the S3 server and of the token service.
pub(super) fn ports(s3: &S3Location) -> BTreeSet<u16> {
    let sts = s3.web_identity.iter().map(|w| &w.sts_endpoint);
    sts.chain([&s3.endpoint]).map(|url| url.as_deref().and_then(port_of).unwrap_or(443)).collect()
}

fn credential(secret: &str, key: &str) -> EnvVar {
    EnvVar {
        name: key.to_owned(),
        value: None,
        value_from: Some(EnvVarSource {
            secret_key_ref: Some(SecretKeySelector {
                name: secret.to_owned(),
                key: key.to_owned(),
                optional: (key == SESSION_TOKEN).then_some(true),
            }),
            ..EnvVarSource::default()
        }),
    }
}

fn token_volume(identity: &WebIdentity) -> Volume {
    let token = VolumeProjection {
        service_account_token: Some(ServiceAccountTokenProjection {
            audience: Some(identity.audience.clone()),
            path: "token".to_owned(),
            expiration_seconds: Some(3600),
        }),
        ..VolumeProjection::default()
    };
    Volume {
        name: TOKEN_VOLUME.to_owned(),
        projected: Some(ProjectedVolumeSource { sources: Some(vec![token]), default_mode: None }),
        ..Volume::default()
    }
}
