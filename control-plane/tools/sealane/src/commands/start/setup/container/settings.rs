//! The variables of a container.
use super::super::{full_name, split_route};
use crate::{UsageError, commands::receive_and_send::policy::apply::warn};
use anyhow::{Context, bail, ensure};
use sealane_config::relay::ClientAddress;
use sealane_sendmail::sidecar::read_secret;
use sealane_types::Mailbox;
use sealane_yaml::closest_name;
use std::{collections::BTreeMap, env, path::Path};

/// The help text. It is also the list of the variables: their lines begin with their names.
pub(crate) const VARIABLES: &str = "Variables. With _FILE appended, each names a file with its value:
  SEALANE_HOSTNAME             The relay's name, such as mx.example.org. Required.
  SEALANE_DOMAINS              Your mail domains, with commas between them. Required.
  SEALANE_PASSWORD             The password of your applications. Required unless a policy is mounted.
  SEALANE_USER                 Their login name. Default: app.
  SEALANE_SMART_HOST           The server that gets all mail, as host or host:port. Default port: 587.
  SEALANE_SMART_HOST_USER      The login name there.
  SEALANE_SMART_HOST_PASSWORD  Its password.
  SEALANE_ROUTE                Your mailbox server, as host or host:port. Default port: 25. Without it, the site only sends.
  SEALANE_NOTIFY               The addresses that are told when mail stops. Default: the postmaster.
  SEALANE_ACME_EMAIL           Obtain the certificate from Let's Encrypt, with this contact. It needs port 443.
  SEALANE_CLIENT_ADDRESS       kept, if clients keep their addresses, as with --network host. Default: lostInside.

It needs a volume at /data. docs/container.md describes the files that can be mounted at /config.";

const PREFIX: &str = "SEALANE_";
const FILE_SUFFIX: &str = "_FILE";
/// The variables of Sealane's other commands and programs.
const OTHERS: [&str; 7] = ["CONTROL", "CERT", "KEY", "CA", "CONTEXT", "OUTPUT", "ZONE"];
/// Docker's proxy can give anybody an address of the bridge.
const DEFAULT_CLIENT_ADDRESS: &str = "lostInside";
const SUBMISSION_PORT: u16 = 587;

fn names() -> impl Iterator<Item = &'static str> {
    VARIABLES.lines().filter_map(|line| line.split_whitespace().next()).filter(|word| word.starts_with(PREFIX))
}

pub(super) fn any_is_set() -> bool {
    names().any(|name| env::var_os(name).or(env::var_os(format!("{name}{FILE_SUFFIX}"))).is_some())
}

pub(super) struct Login {
    pub(super) user: String,
    pub(super) password: String,
}

pub(super) struct SmartHost {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) login: Option<Login>,
}

/// The checked values. It has no `Debug`, because of the passwords.
pub(super) struct Settings {
    pub(super) hostname: String,
    pub(super) domains: Vec<String>,
    pub(super) login: Option<Login>,
    pub(super) smart_host: Option<SmartHost>,
    pub(super) route: Option<String>,
    pub(super) notify: Vec<String>,
    pub(super) acme_email: Option<String>,
    /// The relay's `listeners.clientAddress`, as it is written.
    pub(super) client_address: String,
}

/// Returns the values by the names of their variables, without the prefix. An empty variable counts as absent.
fn values(all: impl Iterator<Item = (String, String)>) -> anyhow::Result<BTreeMap<String, String>> {
    let mut values = BTreeMap::new();
    for (given, value) in all {
        let name = given.strip_suffix(FILE_SUFFIX).unwrap_or(&given);
        let Some(short) = name.strip_prefix(PREFIX).filter(|short| !OTHERS.contains(short)) else { continue };
        if !names().any(|known| known == name) {
            // Otherwise a mistyped smart host would send the mail elsewhere. Kubernetes and Docker's links add
            // variables of their own, for a service with our name.
            ensure!(
                short.split('_').any(|word| matches!(word, "PORT" | "SERVICE")) && !short.starts_with("SMART_HOST"),
                "{given} is unknown: {}",
                closest_name(name, names()).map_or("see sealane container --help".to_owned(), |n| format!("write {n}"))
            );
            continue;
        }
        // An environment file from Windows leaves a CR.
        let value = match value.trim_end_matches('\r') {
            "" => continue,
            value if name == given => value.to_owned(),
            file => read_secret(Path::new(file)).context(given.clone())?,
        };
        ensure!(values.insert(short.to_owned(), value).is_none(), "give either {name} or {name}{FILE_SUFFIX}");
    }
    Ok(values)
}

/// Returns a name without the quotes that `docker run --env-file` leaves around it.
fn bare(text: &str) -> &str {
    text.trim().trim_matches(['"', '\''])
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    bare(text).split([',', ' ']).filter(|item| !item.is_empty())
}

impl Settings {
    pub(super) fn from_environment() -> anyhow::Result<Self> {
        let text = |value: std::ffi::OsString| value.to_string_lossy().into_owned();
        let all = env::vars_os().map(|(name, value)| (text(name), text(value)));
        Self::parse(all).map_err(|error| UsageError(format!("{error:#}")).into())
    }

    fn parse(all: impl Iterator<Item = (String, String)>) -> anyhow::Result<Self> {
        let values = values(all)?;
        let name = |short: &str| values.get(short).map(|value| bare(value));
        let required =
            |short| name(short).with_context(|| format!("{PREFIX}{short} is missing: see sealane container --help"));
        let login = |user: &str, password: &str, default: Option<&str>| match (name(user), values.get(password)) {
            (None, None) => Ok(None),
            (Some(_), None) => bail!("{PREFIX}{user} needs {PREFIX}{password}"),
            (given, Some(secret)) => {
                if ["\"", "'"].iter().any(|quote| secret.starts_with(quote) && secret.ends_with(quote)) {
                    warn([format!("the quotes around {PREFIX}{password} are part of the password, as in --env-file")]);
                }
                let user = given.or(default).with_context(|| format!("{PREFIX}{password} needs {PREFIX}{user}"))?;
                Ok(Some(Login { user: user.to_owned(), password: secret.clone() }))
            }
        };
        let hostname = full_name("SEALANE_HOSTNAME", required("HOSTNAME")?)?;
        let mut domains = Vec::new();
        for domain in list(required("DOMAINS")?) {
            let domain = full_name("SEALANE_DOMAINS", domain)?;
            domains.extend((!domains.contains(&domain)).then_some(domain));
        }
        ensure!(!domains.is_empty(), "SEALANE_DOMAINS names no domain");
        let host = |short| {
            let split = |text| {
                split_route(text).ok().with_context(|| format!("{PREFIX}{short} {text:?}: give host or host:port"))
            };
            name(short).map(split).transpose()
        };
        let smart_host = match (host("SMART_HOST")?, login("SMART_HOST_USER", "SMART_HOST_PASSWORD", None)?) {
            (Some((host, port)), login) => {
                Some(SmartHost { host: host.to_owned(), port: port.unwrap_or(SUBMISSION_PORT), login })
            }
            (None, Some(_)) => bail!("SEALANE_SMART_HOST_USER needs SEALANE_SMART_HOST"),
            (None, None) => None,
        };
        let notify = Vec::from_iter(name("NOTIFY").into_iter().flat_map(list).map(str::to_owned));
        for address in &notify {
            Mailbox::parse(address).with_context(|| format!("SEALANE_NOTIFY {address:?}"))?;
        }
        let client_address = name("CLIENT_ADDRESS").unwrap_or(DEFAULT_CLIENT_ADDRESS).to_owned();
        client_address.parse::<ClientAddress>().context("SEALANE_CLIENT_ADDRESS")?;
        Ok(Self {
            hostname,
            domains,
            login: login("USER", "PASSWORD", Some("app"))?,
            smart_host,
            route: host("ROUTE")?.and(name("ROUTE")).map(str::to_owned),
            notify,
            client_address,
            acme_email: name("ACME_EMAIL").map(str::to_owned),
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
pub(super) mod tests {
    use super::*;

    /// Parses the two required variables and `more`, which are separated by semicolons and lack the prefix.
    pub(in super::super) fn parse(more: &str) -> anyhow::Result<Settings> {
        let all = format!("HOSTNAME=MX.a.example\r;DOMAINS=\"a.example, b.example,a.example\";{more}");
        let pairs = all.split(';').filter_map(|pair| pair.split_once('='));
        Settings::parse(pairs.map(|(name, value)| (format!("{PREFIX}{name}"), value.to_owned())))
    }

    #[test]
    fn values_are_read_as_people_write_them() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "'s3cret'\n").unwrap();
        let more = format!("PASSWORD_FILE={};SMART_HOST=[smtp.c.example];ROUTE=;PORT_25_TCP=x", file.path().display());
        let settings = parse(&more).unwrap();
        assert_eq!((&*settings.hostname, &*settings.domains.join(" ")), ("mx.a.example", "a.example b.example"));
        let (login, smart_host) = (settings.login.unwrap(), settings.smart_host.unwrap());
        assert_eq!((&*login.user, &*login.password), ("app", "'s3cret'"));
        assert_eq!((&*smart_host.host, smart_host.port, settings.route), ("smtp.c.example", 587, None));
    }

    #[test]
    fn a_mistake_names_its_variable() {
        for (more, expected) in [
            ("SMARTHOST=c.example", "write SEALANE_SMART_HOST"),
            ("SMART_HOST_PORT=465", "SEALANE_SMART_HOST_PORT is unknown"),
            ("SMART_HOST=smtp://c.example", "give host or host:port"),
            ("SMART_HOST=c.example;SMART_HOST_USER=u", "needs SEALANE_SMART_HOST_PASSWORD"),
            ("SMART_HOST_USER=u;SMART_HOST_PASSWORD=p", "needs SEALANE_SMART_HOST"),
            ("NOTIFY=me", "SEALANE_NOTIFY \"me\""),
            ("CLIENT_ADDRESS=keep", "SEALANE_CLIENT_ADDRESS"),
            ("PASSWORD_FILE=/nonexistent", "SEALANE_PASSWORD_FILE: /nonexistent"),
        ] {
            let error = format!("{:#}", parse(more).err().unwrap());
            assert!(error.contains(expected), "{error}");
        }
    }
}
