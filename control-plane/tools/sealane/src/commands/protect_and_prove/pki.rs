//! `sealane pki`: a small CA for clusters outside of Kubernetes, and the renewal and revocation of identities.
pub(crate) mod renewal;
pub(crate) mod revocations;

use anyhow::{Context, bail};
use clap::Subcommand;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SanType,
};
use sealane_runtime::{
    identity::{CONTROL_SERVER_NAME, Role, WorkloadId},
    pem,
};
use sealane_types::AccessScope;
use serde::{Deserialize, Serialize};
use std::{
    fs::OpenOptions,
    io::Write,
    net::IpAddr,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// The lifetime of a CA's certificate, in days.
const CA_DAYS: u16 = 3650;

#[derive(Subcommand, Debug)]
pub(crate) enum PkiCommand {
    #[command(flatten)]
    Authority(AuthorityCommand),
    #[command(flatten)]
    Revocation(revocations::RevocationCommand),
    /// Renew what `setup` and `join` have issued on this machine, once a third of its lifetime is left. A timer runs it.
    ///
    /// That is the identities, the self-signed certificate and the CA. A machine without the CA asks through the
    /// cluster, and fetches the answer in a later run. The machine with the CA also answers those requests.
    Renew,
}

/// The commands that work on the CA's files, and need no cluster.
#[derive(Subcommand, Debug)]
pub(crate) enum AuthorityCommand {
    /// Create the cluster's CA: ca.crt, ca.key and a file with the cluster's name.
    ///
    /// Example: sealane pki init --dir pki --cluster demo
    Init {
        /// Folder of the CA.
        #[arg(long)]
        dir: PathBuf,
        /// Trust domain of all identities: spiffe://CLUSTER/...
        #[arg(long)]
        cluster: String,
    },
    /// Issue an identity: NAME.crt and NAME.key.
    ///
    /// Examples:
    ///   sealane pki issue --dir pki --role control --name control-plane-1
    ///   sealane pki issue --dir pki --role admin --name alice
    ///   sealane pki issue --dir pki --role helpdesk --name bob --domain example.org
    ///   sealane pki issue --dir pki --public --name mx --dns mx.example.org
    #[command(verbatim_doc_comment)]
    Issue {
        /// Folder of the CA.
        #[arg(long)]
        dir: PathBuf,
        /// The identity's role: admin, viewer, helpdesk, console, backup, relay, control or operator.
        #[arg(long, required_unless_present = "public", conflicts_with = "public")]
        role: Option<Role>,
        /// The name of the node or person, which also names the files.
        #[arg(long)]
        name: String,
        /// Limit an admin, viewer or helpdesk to the mail of this domain, or with a leading dot of its
        /// subdomains; may be repeated.
        #[arg(long, conflicts_with = "public")]
        domain: Vec<String>,
        /// Limit an admin, viewer or helpdesk to the mail of this Submitter; may be repeated.
        #[arg(long, conflicts_with = "public")]
        submitter: Vec<String>,
        /// Issue a server certificate for the SMTP listeners instead of a workload identity.
        #[arg(long)]
        public: bool,
        /// An additional DNS name for the certificate; may be repeated.
        #[arg(long)]
        dns: Vec<String>,
        /// An IP address for the certificate; may be repeated.
        #[arg(long)]
        ip: Vec<IpAddr>,
        /// The folder to write NAME.crt and NAME.key to. Default: the CA's folder.
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
        /// Days of validity.
        #[arg(long, default_value_t = sealane_wire::IDENTITY_DAYS)]
        days: u16,
        /// Overwrite existing files.
        #[arg(long)]
        force: bool,
    },
}

/// Writes a file that is created with the permissions `mode`. An existing file is overwritten only
/// with `force`.
fn write(path: &Path, text: &str, mode: u32, force: bool) -> anyhow::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).mode(mode);
    if force {
        options.create(true).truncate(true);
    } else {
        options.create_new(true);
    }
    let mut file = options.open(path).with_context(|| format!("{} (exists? --force overwrites)", path.display()))?;
    file.write_all(text.as_bytes()).with_context(|| path.display().to_string())
}

fn validity(params: &mut CertificateParams, days: u16) {
    let now = jiff::Timestamp::now().to_zoned(jiff::tz::TimeZone::UTC).date();
    let end = now.saturating_add(jiff::Span::new().days(i64::from(days)));
    let at =
        |d: jiff::civil::Date| rcgen::date_time_ymd(d.year().into(), d.month().unsigned_abs(), d.day().unsigned_abs());
    params.not_before = at(now.saturating_sub(jiff::Span::new().days(1)));
    params.not_after = at(end);
}

pub(crate) fn run(command: AuthorityCommand) -> anyhow::Result<()> {
    match command {
        AuthorityCommand::Init { dir, cluster } => init(&dir, &cluster),
        AuthorityCommand::Issue { dir, role, name, domain, submitter, public: _, dns, ip, out, days, force } => {
            let out = out.unwrap_or_else(|| dir.clone());
            let subject = Subject { name, role, scope: AccessScope::new(domain, submitter)?, dns, ip, days };
            issue(&dir, &subject, &out, force)
        }
    }
}

/// A certificate with its key, both as PEM.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CertificateAndKey {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// The subject of a certificate to be issued.
#[derive(Debug, Clone)]
pub(crate) struct Subject {
    pub(crate) name: String,
    /// The workload's role, or `None` for an SMTP server certificate.
    pub(crate) role: Option<Role>,
    /// The limits of that role.
    pub(crate) scope: AccessScope,
    pub(crate) dns: Vec<String>,
    pub(crate) ip: Vec<IpAddr>,
    pub(crate) days: u16,
}

impl Subject {
    fn params(&self, cluster: &str) -> anyhow::Result<CertificateParams> {
        let mut names = self.dns.clone();
        if self.role == Some(Role::Control) {
            names.push(CONTROL_SERVER_NAME.to_owned());
        }
        if self.role.is_none() && names.is_empty() && self.ip.is_empty() {
            bail!("a public certificate needs --dns or --ip");
        }
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name.push(DnType::CommonName, &self.name);
        params.subject_alt_names.extend(self.ip.iter().map(|i| SanType::IpAddress(*i)));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        if let Some(role) = self.role {
            let id = WorkloadId { cluster: cluster.to_owned(), role, name: self.name.clone() }
                .uri(&self.scope)
                .map_err(anyhow::Error::msg)?;
            params.subject_alt_names.push(SanType::URI(id.as_str().try_into()?));
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        }
        validity(&mut params, self.days);
        Ok(params)
    }

    /// Generates a key and a self-signed certificate.
    pub(crate) fn self_signed(&self) -> anyhow::Result<CertificateAndKey> {
        let key = KeyPair::generate()?;
        Ok(CertificateAndKey { certificate: self.params("")?.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }
}

/// The CA of a cluster.
#[derive(Debug)]
pub(crate) struct CertificateAuthority {
    pub(crate) cluster: String,
    pub(crate) pair: CertificateAndKey,
}

impl CertificateAuthority {
    pub(crate) fn make(cluster: &str) -> anyhow::Result<Self> {
        let ok = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '.';
        if cluster.is_empty() || !cluster.chars().all(ok) {
            bail!("--cluster {cluster:?}: use lower-case letters, digits, hyphens and dots");
        }
        let key = KeyPair::generate()?;
        let certificate = Self::params(cluster).self_signed(&key)?.pem();
        Ok(Self { cluster: cluster.to_owned(), pair: CertificateAndKey { certificate, key: key.serialize_pem() } })
    }

    fn params(cluster: &str) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, format!("Sealane CA {cluster}"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        validity(&mut params, CA_DAYS);
        params
    }

    /// Loads the CA that `pki init` wrote to `dir`.
    pub(crate) fn read(dir: &Path) -> anyhow::Result<Self> {
        let first = "run `sealane pki init` first";
        let read = |name: &str| {
            let path = dir.join(name);
            std::fs::read_to_string(&path).with_context(|| format!("{}: {first}", path.display()))
        };
        Ok(Self {
            cluster: read("cluster")?.trim().to_owned(),
            pair: CertificateAndKey { certificate: read("ca.crt")?, key: read("ca.key")? },
        })
    }

    pub(crate) fn issue(&self, subject: &Subject) -> anyhow::Result<CertificateAndKey> {
        let key = KeyPair::generate()?;
        let certificate = self.sign(subject.params(&self.cluster)?, &key)?.pem();
        Ok(CertificateAndKey { certificate, key: key.serialize_pem() })
    }

    fn sign(&self, mut params: CertificateParams, key: &impl PublicKeyData) -> anyhow::Result<Certificate> {
        let ca_key = KeyPair::try_from(&pem::private_key(self.pair.key.as_bytes())?)?;
        let ca = pem::certificates(self.pair.certificate.as_bytes())?;
        let issuer = Issuer::from_ca_cert_der(ca.first().context("ca.crt is empty")?, ca_key)?;
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &issuer)?)
    }
}

fn init(dir: &Path, cluster: &str) -> anyhow::Result<()> {
    let made = CertificateAuthority::make(cluster)?;
    std::fs::create_dir_all(dir)?;
    write(&dir.join("ca.key"), &made.pair.key, 0o600, false)?;
    write(&dir.join("ca.crt"), &made.pair.certificate, 0o644, false)?;
    write(&dir.join("cluster"), cluster, 0o644, false)?;
    say!("CA of cluster {cluster} in {}", dir.display());
    Ok(())
}

fn issue(dir: &Path, subject: &Subject, out: &Path, force: bool) -> anyhow::Result<()> {
    let name = &subject.name;
    anyhow::ensure!(
        !(name.eq_ignore_ascii_case("ca") && out.join("ca.crt").exists()),
        "--name: {name} would overwrite the files of the CA. Choose another name"
    );
    let made = CertificateAuthority::read(dir)?.issue(subject)?;
    std::fs::create_dir_all(out)?;
    write(&out.join(format!("{name}.key")), &made.key, 0o600, force)?;
    let certificate = out.join(format!("{name}.crt"));
    write(&certificate, &made.certificate, 0o644, force)?;
    say!("{}", certificate.display());
    Ok(())
}
