//! The CAs that can prove a client on port 25 to be the mailbox provider of a tenant.
use super::client_certificates::{ClientCaVerifier, Role, alternative_names};
use rustls::{RootCertStore, pki_types::CertificateDer};
use sealane_mutants::mutant;
use sealane_runtime::server_trust::{LimitedRoots, root_name};
use x509_parser::prelude::{FromDer, X509Certificate};

/// What the public CAs say of a client's certificate.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum PublicCertificate {
    /// The client has shown none, or the policy has no tenant.
    #[default]
    None,
    /// They vouch for these names.
    Verified(Vec<String>),
    /// It does not verify, so anybody can have made it. `root` is the name at which its chain ends.
    Unverified { names: Vec<String>, root: String },
}

#[derive(Debug)]
pub(crate) struct ProviderCas {
    public: ClientCaVerifier,
    limited: Vec<(LimitedRoots, ClientCaVerifier)>,
}

impl ProviderCas {
    pub(crate) fn new(public: RootCertStore, limited: impl IntoIterator<Item = LimitedRoots>) -> anyhow::Result<Self> {
        let with_verifier =
            |roots: LimitedRoots| Ok((roots.clone(), ClientCaVerifier::with_roots(roots.store().clone())?));
        let limited = limited.into_iter().map(with_verifier).collect::<anyhow::Result<_>>()?;
        Ok(Self { public: ClientCaVerifier::with_roots(public)?, limited })
    }

    /// Examines the `chain` of a client that has proved to have the key.
    pub(crate) fn examine(&self, chain: &[CertificateDer<'_>]) -> PublicCertificate {
        let names_under =
            |cas: &ClientCaVerifier| cas.examine(chain, Role::MailServer).map(|c| c.names).unwrap_or_default();
        let mut names = names_under(&self.public);
        for (roots, cas) in &self.limited {
            if names.is_empty() {
                names = names_under(cas);
                names.retain(|name| roots.covers(name) || mutant!(TrustsProviderRootForAnyName));
            }
        }
        match chain.first().and_then(|own| X509Certificate::from_der(own).ok()) {
            Some((_, own)) if names.is_empty() => {
                PublicCertificate::Unverified { names: alternative_names(&own), root: root_name(chain) }
            }
            _ => PublicCertificate::Verified(names),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use rustls::pki_types::UnixTime;
    use sealane_runtime::{
        pem,
        server_trust::{Roots, built_in_roots, server_name},
    };
    use sealane_test_kit::pki::{Authority, set_common_name};
    use sha2::{Digest, Sha256};

    const CLIENT: &str = "mail.protection.outlook.com";

    /// The chain has the shape of the one in bitwarden/server#8091: a leaf, one intermediate CA, and the root itself.
    #[test]
    fn a_providers_root_counts_only_for_its_mail_hosts() {
        let root = Authority::with(|params| set_common_name(params, "Old Root"));
        let intermediate = root.intermediate(|params| set_common_name(params, "Cloud Services CA-1"));
        let chain = |names: &[&str]| {
            let own = pem::certificates(intermediate.issue(names).certificate.as_bytes()).unwrap().remove(0);
            [own, intermediate.der.clone(), root.der.clone()]
        };
        let (hosts, _) = sealane_policy::provider_roots().next().unwrap();
        let limited = [LimitedRoots::new(hosts, &root.pem)];

        let cas = ProviderCas::new(built_in_roots(), limited.clone()).unwrap();
        let unverified =
            |name: &str| PublicCertificate::Unverified { names: vec![name.into()], root: "Old Root".into() };
        assert_eq!(cas.examine(&chain(&[CLIENT, "smtp.gmail.com"])), PublicCertificate::Verified(vec![CLIENT.into()]));
        assert_eq!(cas.examine(&chain(&["smtp.gmail.com"])), unverified("smtp.gmail.com"));
        assert_eq!(ProviderCas::new(built_in_roots(), []).unwrap().examine(&chain(&[CLIENT])), unverified(CLIENT));

        let roots = Roots::public().with_limited(limited);
        for (issued_for, host, expected) in [
            ("*.mail.protection.outlook.com", "Clinic-Example.mail.protection.outlook.com.", true),
            ("*.olc.protection.outlook.com", "outlook-com.olc.protection.outlook.com", true),
            ("*.o-v1.mx.microsoft", "clinic-example.o-v1.mx.microsoft", true),
            ("*.office365.com", "smtp.office365.com", true),
            ("*.office365.com", "login.office365.com", false),
            ("*.olc.protection.outlook.com", "a.mail.protection.outlook.com", false),
            ("mx.bank.example", "mx.bank.example", false),
            ("evilprotection.outlook.com", "evilprotection.outlook.com", false),
            ("a.mx.microsoft.evil.example", "a.mx.microsoft.evil.example", false),
        ] {
            let [own, issuers @ ..] = chain(&[issued_for, CLIENT]);
            let names = [server_name(host).unwrap()];
            assert_eq!(roots.verify(&own, &issuers, &names, UnixTime::now()).is_ok(), expected, "{host}");
            assert!(Roots::public().verify(&own, &issuers, &names, UnixTime::now()).is_err());
        }
    }

    /// If an update of webpki-roots drops one of these, find out whether the provider still uses it.
    #[test]
    fn the_root_of_each_large_provider_is_trusted() {
        let bundled = built_in_roots();
        for (provider, root) in [
            // Microsoft's "Azure Certificate Authority details". Its seventh root is checked below.
            ("Microsoft and Apple", "DigiCert Global Root G2"),
            ("Microsoft", "DigiCert Global Root G3"),
            ("Microsoft", "DigiCert TLS ECC P384 Root G5"),
            ("Microsoft", "DigiCert TLS RSA4096 Root G5"),
            ("Microsoft", "Microsoft ECC Root Certificate Authority 2017"),
            ("Microsoft", "Microsoft RSA Root Certificate Authority 2017"),
            // By the issuers that published mail headers and bug reports show for these providers' hosts.
            ("Google", "GTS Root R1"),
            ("Amazon SES", "Amazon Root CA 1"),
            ("Proofpoint", "Sectigo Public Server Authentication Root R46"),
            ("GMX", "T-TeleSec GlobalRoot Class 2"),
            ("Proton", "ISRG Root X1"),
        ] {
            let is_bundled = bundled.roots.iter().any(|anchor| anchor.subject.ends_with(root.as_bytes()));
            assert!(is_bundled, "{provider} needs {root}");
        }
        let (_, own) = sealane_policy::provider_roots().next().unwrap();
        let own = pem::certificates(own.as_bytes()).unwrap();
        assert_eq!(root_name(&own), "DigiCert Global Root CA");
        // As on Microsoft's page "Microsoft 365 encryption chains".
        let documented = "4348A0E9444C78CB265E058D5E8944B4D84F9662BD26DB257F8934A443C70161";
        assert_eq!(
            Vec::from_iter(own.iter().map(|der| data_encoding::HEXUPPER.encode(&Sha256::digest(der)))),
            [documented]
        );
    }
}
