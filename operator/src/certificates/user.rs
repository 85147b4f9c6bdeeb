//! Signs the public key of a Kubernetes user.
use super::{
    BUNDLE, CERTIFICATE, KEY,
    issue::{self, IssueError, Pair, Validity},
    read,
};
use k8s_openapi::api::core::v1::Secret;
use rcgen::{
    CertificateSigningRequestParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyUsagePurpose, SanType,
};
use sealane_runtime::identity::WorkloadId;

/// Returns a client certificate for `user` in PEM, followed by the CAs that the cluster trusts. `ca`
/// is the Secret NAME-ca, and the times are seconds since the Unix epoch.
///
/// Only the public key is taken from the request `pkcs10`. Its names and extensions are ignored.
pub(crate) fn user_chain(
    ca: &Secret,
    user: &WorkloadId,
    pkcs10: &[u8],
    now: u64,
    until: u64,
) -> Result<String, IssueError> {
    let entry = |key: &str| {
        let value = ca.data.as_ref().and_then(|data| data.get(key));
        value.map_or_else(String::new, |v| String::from_utf8_lossy(&v.0).into_owned())
    };
    let signing = Pair { certificate: entry(CERTIFICATE), key: entry(KEY) };
    let issuer = issue::issuer(&signing).map_err(IssueError::Authority)?;
    let subject = user.to_string();
    let make = || -> Result<String, rcgen::Error> {
        let request = CertificateSigningRequestParams::from_pem(&String::from_utf8_lossy(pkcs10))?;
        let mut p = issue::params(Validity { now, until });
        // A user's name may exceed the 64 characters of a common name (RFC 5280 appendix A.1).
        p.distinguished_name = DistinguishedName::new();
        p.distinguished_name.push(DnType::CommonName, "Kubernetes user");
        p.subject_alt_names = vec![SanType::URI(subject.as_str().try_into()?)];
        p.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        p.use_authority_key_identifier_extension = true;
        Ok(p.signed_by(&request.public_key, &issuer)?.pem())
    };
    let mut chain = make().map_err(|cause| IssueError::Make { subject, cause })?;
    let trusted = read::certificates(entry(BUNDLE).as_bytes());
    chain.extend(trusted.iter().map(read::Certificate::pem));
    Ok(chain)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use k8s_openapi::ByteString;
    use rcgen::{CertificateParams, KeyPair, PublicKeyData};
    use sealane_runtime::{identity::CONTROL_SERVER_NAME, pem};
    use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

    const NOW: u64 = 1_800_000_000;
    const ANN: &str = "spiffe://mail.ns/viewer/kubernetes:ann@example.com";

    /// Returns the Secret of a CA that is being replaced, so that two are trusted.
    fn secret() -> Secret {
        let now = NOW;
        let until = NOW + 86_400;
        let [ca, next] = [(); 2].map(|()| issue::authority("mail.ns", Validity { now, until }));
        let ca = ca.unwrap();
        let next = next.unwrap();
        let bundle = format!("{}{}", ca.certificate, next.certificate);
        let data = [(CERTIFICATE, ca.certificate), (KEY, ca.key), (BUNDLE, bundle)];
        let data = data.map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes())));
        Secret { data: Some(data.into()), ..Default::default() }
    }

    #[test]
    fn nothing_but_the_key_is_taken_from_a_request() {
        let key = KeyPair::generate().unwrap();
        let mut asked = CertificateParams::new([CONTROL_SERVER_NAME.to_owned()]).unwrap();
        let node = "spiffe://mail.ns/control/mail-control-0";
        let node = SanType::URI(node.try_into().unwrap());
        asked.subject_alt_names.push(node);
        asked.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let request = asked.serialize_request(&key).unwrap().pem().unwrap();
        let user = ANN.parse().unwrap();
        let chain = user_chain(&secret(), &user, request.as_bytes(), NOW, NOW + 60).unwrap();
        assert!(!chain.contains("PRIVATE"));
        let chain = pem::certificates(chain.as_bytes()).unwrap();
        assert_eq!(chain.len(), 3);
        let (_, leaf) = X509Certificate::from_der(&chain[0]).unwrap();
        assert_eq!(leaf.public_key().raw, key.subject_public_key_info());
        let names = leaf.subject_alternative_name().unwrap().unwrap();
        assert_eq!(names.value.general_names, [GeneralName::URI(ANN)]);
        let usage = leaf.extended_key_usage().unwrap().unwrap().value;
        assert!(usage.client_auth && !usage.server_auth && !leaf.is_ca());
        assert_eq!(leaf.validity().not_after.timestamp(), 1_800_000_060);
    }

    #[test]
    fn an_unreadable_request_is_not_signed() {
        let signed = user_chain(&secret(), &ANN.parse().unwrap(), b"text", NOW, NOW + 60);
        assert!(matches!(signed, Err(IssueError::Make { .. })));
    }
}
