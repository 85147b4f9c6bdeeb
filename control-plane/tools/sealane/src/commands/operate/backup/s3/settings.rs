//! The endpoint, region, credentials and roots of a client, from the `AWS_*` variables.
//!
//! `AmazonS3Builder::from_env` is not used. It has variables that switch off TLS or signatures, and
//! without credentials it asks the instance metadata service, in plain HTTP.
use super::connector::Connector;
use anyhow::{Context, anyhow, bail, ensure};
use object_store::{
    BackoffConfig, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Setting, Checksum},
};
use sealane_config::ServiceUrl;
use sealane_runtime::server_trust::Roots;
use std::{path::Path, time::Duration};

const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(500),
        max_backoff: Duration::from_secs(10),
        base: 3.0,
    },
    max_retries: 10,
    // A retry reuses the request's signature, which expires after 15 minutes.
    retry_timeout: Duration::from_secs(5 * 60),
};

/// Returns a client for `bucket`. `variable` looks up an environment variable.
pub(super) fn client(bucket: &str, variable: impl Fn(&str) -> Option<String>) -> anyhow::Result<AmazonS3> {
    let environment = Environment(variable);
    let roots = match environment.get("AWS_CA_BUNDLE") {
        Some(file) => Roots::default().with_file(Path::new(&file)).context("AWS_CA_BUNDLE")?,
        None => Roots::public(),
    };
    let builder = environment.builder()?.with_bucket_name(bucket);
    let builder = builder.with_retry(RETRIES).with_disable_bulk_delete(true);
    Ok(builder.with_http_connector(Connector::new(roots)).build()?)
}

struct Environment<F>(F);

impl<F: Fn(&str) -> Option<String>> Environment<F> {
    /// Returns a variable unless it is empty, without the line end that a Secret often has.
    fn get(&self, name: &str) -> Option<String> {
        let value = (self.0)(name).map(|value| value.trim().to_owned());
        value.filter(|value| !value.is_empty())
    }

    /// Returns the first of `names` that is set, with its value.
    fn first(&self, names: &[&'static str]) -> Option<(&'static str, String)> {
        names.iter().find_map(|name| Some((*name, self.get(name)?)))
    }

    fn endpoint(&self, names: &[&'static str]) -> anyhow::Result<Option<String>> {
        let Some((name, endpoint)) = self.first(names) else {
            return Ok(None);
        };
        match ServiceUrl::parse(&endpoint) {
            Ok(url) if url.is_tls && !endpoint.contains(['?', '#']) => Ok(Some(endpoint)),
            _ => Err(anyhow!(
                "{name}: write https://HOST or https://HOST:PORT, because backups are never sent without TLS"
            )),
        }
    }

    fn builder(&self) -> anyhow::Result<AmazonS3Builder> {
        let mut settings = self.credentials()?;
        let endpoint = self.endpoint(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]);
        settings.push((Setting::Endpoint, endpoint?));
        if let Some((name, region)) = self.first(&["AWS_REGION", "AWS_DEFAULT_REGION"]) {
            // The region becomes a label of the default host name.
            let is_label = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
            ensure!(region.chars().all(is_label), "{name}: write the name of a region, such as eu-central-1");
            settings.push((Setting::Region, Some(region)));
        }
        let mut builder = AmazonS3Builder::new();
        // A bucket with Object Lock refuses an upload without a checksum.
        let checksums = self.get("AWS_REQUEST_CHECKSUM_CALCULATION");
        if !checksums.is_some_and(|when| when.eq_ignore_ascii_case("when_required")) {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        for (setting, value) in settings {
            if let Some(value) = value {
                builder = builder.with_config(setting, value);
            }
        }
        Ok(builder)
    }

    fn credentials(&self) -> anyhow::Result<Vec<(Setting, Option<String>)>> {
        if let Some((id, secret)) = self.pair("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")? {
            return Ok(vec![
                (Setting::AccessKeyId, Some(id)),
                (Setting::SecretAccessKey, Some(secret)),
                (Setting::Token, self.get("AWS_SESSION_TOKEN")),
            ]);
        }
        if let Some((file, role)) = self.pair("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN")? {
            let sts = self.endpoint(&["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"])?;
            return Ok(vec![
                (Setting::WebIdentityTokenFile, Some(file)),
                (Setting::RoleArn, Some(role)),
                (Setting::RoleSessionName, self.get("AWS_ROLE_SESSION_NAME")),
                (Setting::StsEndpoint, sts),
            ]);
        }
        bail!(
            "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_WEB_IDENTITY_TOKEN_FILE and \
             AWS_ROLE_ARN. Profiles and instance roles are not used"
        )
    }

    /// Returns two variables that must be set together.
    fn pair(&self, first: &str, second: &str) -> anyhow::Result<Option<(String, String)>> {
        match (self.get(first), self.get(second)) {
            (Some(_), None) => bail!("{first} is set, but {second} is not"),
            (None, Some(_)) => bail!("{second} is set, but {first} is not"),
            (first, second) => Ok(first.zip(second)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use http::{HeaderMap, Response};
    use object_store::{
        ClientOptions,
        client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService},
        multipart::MultipartStore,
    };
    use std::sync::{Arc, Mutex};

    const KEY: &str = "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret";
    const ROLE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE=token AWS_ROLE_ARN=role";

    fn builder(variables: &str) -> anyhow::Result<AmazonS3Builder> {
        let variable = |name: &str| {
            let mut all = variables.split(' ').filter_map(|one| one.split_once('='));
            all.find_map(|(key, value)| (key == name).then(|| value.to_owned()))
        };
        Environment(variable).builder()
    }

    /// A transport that keeps the header of each request, and answers as S3 does during an upload.
    #[derive(Debug, Clone, Default)]
    struct Recorder(Arc<Mutex<Vec<HeaderMap>>>);

    impl HttpConnector for Recorder {
        fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
            Ok(HttpClient::new(self.clone()))
        }
    }

    #[tonic::async_trait]
    impl HttpService for Recorder {
        async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
            self.0.lock().unwrap().push(request.headers().clone());
            let body = "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>";
            let response = Response::builder().header("etag", "\"1\"");
            Ok(response.body(body.to_owned().into()).unwrap())
        }
    }

    #[tokio::test]
    async fn each_part_has_a_checksum_unless_that_is_switched_off() {
        // The SHA-256 of "abc" (FIPS 180-2 appendix B.1).
        const DIGEST: &str = "ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=";
        for (others, expected) in
            [("", [Some("SHA256"), Some(DIGEST)]), ("AWS_REQUEST_CHECKSUM_CALCULATION=when_required", [None; 2])]
        {
            let variables = format!("{KEY} AWS_ENDPOINT_URL=https://127.0.0.1 {others}");
            let builder = builder(&variables).unwrap();
            let recorder = Recorder::default();
            let builder = builder.with_http_connector(recorder.clone());
            let store = builder.with_bucket_name("b").build().unwrap();
            let key = "k".into();
            let id = store.create_multipart(&key).await.unwrap();
            store.put_part(&key, &id, 0, "abc".into()).await.unwrap();

            let requests = recorder.0.lock().unwrap();
            let field = |n: usize, name: &str| requests[n].get(name).map(|v| v.to_str().unwrap());
            let sent = [field(0, "x-amz-checksum-algorithm"), field(1, "x-amz-checksum-sha256")];
            assert_eq!(sent, expected, "{others}");
        }
    }

    #[test]
    fn missing_credentials_and_endpoints_without_tls_are_refused() {
        for (credentials, others, expected) in [
            ("", "", "no credentials: set AWS_ACCESS_KEY_ID"),
            ("", "AWS_ACCESS_KEY_ID= AWS_PROFILE=a", "no credentials"),
            ("", "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY is not"),
            ("", "AWS_ROLE_ARN=a", "AWS_WEB_IDENTITY_TOKEN_FILE is not"),
            (KEY, "AWS_ENDPOINT_URL=http://127.0.0.1", "without TLS"),
            (KEY, "AWS_ENDPOINT_URL_S3=s3.example", "URL_S3: write https"),
            (ROLE, "AWS_ENDPOINT_URL_STS=http://a.example", "without TLS"),
            (KEY, "AWS_REGION=a.example/", "AWS_REGION: write"),
        ] {
            let variables = format!("{credentials} {others}");
            let why = builder(&variables).unwrap_err().to_string();
            assert!(why.contains(expected), "{variables}: {why}");
        }
    }

    #[test]
    fn the_more_specific_variable_wins() {
        let others = "AWS_DEFAULT_REGION=a AWS_REGION=b\n AWS_ENDPOINT_URL=https://all.example \
                      AWS_ENDPOINT_URL_S3=https://s3.example";
        let builder = builder(&format!("{ROLE} {others}")).unwrap();
        for (setting, expected) in [
            (Setting::Region, "b"),
            (Setting::Endpoint, "https://s3.example"),
            (Setting::StsEndpoint, "https://all.example"),
            (Setting::RoleArn, "role"),
        ] {
            assert_eq!(builder.get_config_value(&setting).unwrap(), expected);
        }
    }
}
