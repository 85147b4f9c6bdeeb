//! Targets for learning a certificate from a signature, and for the CRL that it names.
use crate::parsers::NOW;
use data_encoding::BASE64_MIME;
use sealane_content::{CertifiedPartner, SignerRule, Trust, learn};
use std::sync::LazyLock;

pub(crate) const SIGNATURES: &[&[u8]] = &[include_bytes!("../fixtures/partner.der")];
pub(crate) const LISTS: &[&[u8]] = &[include_bytes!("../fixtures/partner.crl")];

static TRUST: LazyLock<Trust> = LazyLock::new(|| {
    let root = include_bytes!("../fixtures/partner-root.pem");
    Trust::new(SignerRule::Address).with_roots(root).unwrap()
});
static PARTNER: LazyLock<CertifiedPartner> = LazyLock::new(|| learnt(SIGNATURES[0]).unwrap());

fn learnt(object: &[u8]) -> Option<CertifiedPartner> {
    let message = format!(
        "From: pat@lab.example\r\nContent-Type: application/pkcs7-mime\r\nContent-Transfer-Encoding: base64\r\n\r\n{}",
        BASE64_MIME.encode(object)
    );
    Some(learn(message.as_bytes(), &TRUST, NOW).ok()?.1)
}

/// No change to a signed message yields another certificate.
pub(crate) fn signature(input: &[u8]) {
    if let Some(partner) = learnt(input) {
        assert_eq!(partner.validity(), PARTNER.validity());
    }
}

/// No change to a list takes the certificate off it.
pub(crate) fn list(input: &[u8]) {
    if let Ok(list) = PARTNER.crl_source().unwrap().read(input) {
        assert_eq!(list.lists(&PARTNER), Some(sealane_content::Listing::Revoked));
    }
}
