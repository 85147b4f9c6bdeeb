//! `sealane setup --msmtp`, which lets cron, PHP and other callers of `sendmail` submit mail.
use super::files::{FileSet, Target};

/// The policy file with the Submitter for this machine's programs.
pub(super) const POLICY: &str = "/etc/sealane/msmtp.yaml";
const CONFIGURATION: &str = "/etc/msmtprc";
/// The address that msmtp connects from. It takes the place of a password, which every account
/// would have to be able to read. It is not 127.0.0.1, so that a local proxy does not share it.
const SOURCE_ADDRESS: &str = "127.0.0.25";

/// Returns msmtp's configuration and the Submitter. Bare user names get the first of `domains`.
pub(super) fn files(hostname: &str, domains: &[String]) -> Vec<FileSet> {
    let Some(first) = domains.first() else {
        return Vec::new();
    };
    let configuration = format!(
        "# Written by sealane setup. The Submitter for this account is in {POLICY}.\n\
         account default\nhost 127.0.0.1\nport 587\nsource_ip {SOURCE_ADDRESS}\ndomain {hostname}\n\
         tls on\n# The connection does not leave this machine.\ntls_certcheck off\n\
         from %U@{first}\nsyslog LOG_MAIL\n"
    );
    let senders = domains.iter().map(|d| format!("\"@{d}\", \"@.{d}\""));
    let policy = format!(
        "# Written by sealane setup. After a change: sealane policy apply -f {POLICY}\n\
         kind: Submitter\nname: msmtp\nnetworks: [{SOURCE_ADDRESS}]\nsenders: [{}]\n\
         defaultDomain: {first}\n",
        senders.collect::<Vec<_>>().join(", ")
    );
    vec![FileSet::text(Target::open(CONFIGURATION), configuration), FileSet::text(Target::open(POLICY), policy)]
}

/// The paragraph that ends the output of setup.
pub(super) const ADVICE: &str = "\n\nmsmtp is configured. To make it this machine's sendmail, in place of \
    Postfix's or Exim's: apt-get install msmtp-mta";
