//! Judges the CMS object of an S/MIME message.
use crate::{
    ContentFormat, Encrypted, Finding, Signature, Signed, Trust,
    ber::Malformed,
    certificate,
    cms::{self, Cipher, Cms, Covered, SignedData, Signer},
    digest::{self, Hash},
    keys::{self, PublicKey, Verification},
    protect::public_key_info,
};

/// Who the message is from, whom to trust, and when.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Context<'a> {
    pub(crate) trust: &'a Trust,
    pub(crate) sender: Result<&'a str, &'static str>,
    pub(crate) now: u64,
}

/// Judges the detached signature of `multipart/signed`.
pub(crate) fn detached(content: &[u8], object: Option<&[u8]>, context: Context<'_>) -> Signature {
    match object.map(cms::parse) {
        Some(Ok(Cms::Signed(data))) if data.content.is_none() => all(&data, content, context),
        // Then the signature is over that content, and programs differ in which one they show.
        Some(Ok(Cms::Signed(_))) => Signature::new(Signed::Permerror, "the signature has a content of its own"),
        _ => Signature::new(Signed::Permerror, "the signature cannot be read"),
    }
}

/// Judges the object of `application/pkcs7-mime`. Also returns its content, unless that is encrypted.
pub(crate) fn opaque(object: Option<&[u8]>, context: Context<'_>) -> (Finding, Option<Vec<u8>>) {
    let broken = |why: &str| Finding::signed(ContentFormat::Smime, Signature::new(Signed::Permerror, why));
    let Some(Ok(object)) = object.map(cms::parse) else {
        return (broken("the S/MIME object cannot be read"), None);
    };
    let finding = match object {
        Cms::Signed(data) if data.signers.is_empty() => {
            Finding::signed(ContentFormat::Smime, Signature::new(Signed::None, "it only brings certificates"))
        }
        Cms::Signed(data) => match &data.content {
            None => broken("the signed content is missing"),
            Some(content) => {
                let finding = Finding::signed(ContentFormat::Smime, all(&data, content, context));
                return (finding, Some(content.to_vec()));
            }
        },
        Cms::Compressed => Finding::signed(ContentFormat::Smime, Signature::new(Signed::None, "it is only compressed")),
        Cms::Encrypted(cipher) => {
            let (encrypted, why) = match cipher {
                Cipher::Authenticated => (Encrypted::Yes, "encrypted, and changes would be noticed"),
                Cipher::Plain => (Encrypted::Yes, "encrypted, and changes would not be noticed"),
                Cipher::Broken => (Encrypted::Weak, "encrypted with a cipher that is broken: AES is needed"),
            };
            Finding::encrypted(ContentFormat::Smime, encrypted, why)
        }
    };
    (finding, None)
}

fn all(data: &SignedData<'_>, content: &[u8], context: Context<'_>) -> Signature {
    let check = |signer| check_signer(data, signer, content, context);
    Signature::all(data.signers.iter().map(check).collect())
        .unwrap_or_else(|| Signature::new(Signed::Permerror, "the signature names no signer"))
}

pub(crate) fn check_signer(
    data: &SignedData<'_>,
    signer: &Signer<'_>,
    content: &[u8],
    context: Context<'_>,
) -> Signature {
    let trusted = context.trust.roots.iter().map(|root| &root.der[..]);
    let known: Vec<&[u8]> = data.certificates.iter().copied().chain(trusted).collect();
    let Some(certificate) = signer.certificate(&known) else {
        return Signature::new(Signed::Neutral, "the signer's certificate is missing");
    };
    match verify_signer(data, signer, certificate, content) {
        Err(Malformed) => Signature::new(Signed::Permerror, "the signature cannot be read"),
        Ok(Verification::Refused(why)) => {
            Signature::new(Signed::Policy, format!("the signature is not accepted: {why}"))
        }
        Ok(Verification::Invalid) => {
            Signature::new(Signed::Fail, "the content was changed, or the signature is forged")
        }
        Ok(Verification::Valid) => {
            let Context { trust, sender, now } = context;
            certificate::evaluate(certificate, &data.certificates, trust, sender, now)
        }
    }
}

/// Verifies one signature over `content` with the key in `certificate`.
pub(crate) fn verify_signer(
    data: &SignedData<'_>,
    signer: &Signer<'_>,
    certificate: &[u8],
    content: &[u8],
) -> Result<Verification, Malformed> {
    let refused = |what: String| Ok(Verification::Refused(format!("it is made {what}")));
    let hash = match Hash::by_oid(signer.digest) {
        Some(Hash::Refused(name)) => {
            return refused(format!("over {name}, which can be forged: sign with SHA-256"));
        }
        None => {
            let name = digest::name(signer.digest);
            return refused(format!("over {name}, which is not supported: sign with SHA-256"));
        }
        Some(hash) => hash,
    };
    if let Some(key) = keys::unsupported(public_key_info(certificate)?.whole)? {
        let supported = keys::SUPPORTED_KEYS;
        return refused(format!("with {key}: the signer needs a certificate with {supported}"));
    }
    let key = public_key(certificate)?;
    let padding = match signer.padding()? {
        Ok(padding) => padding,
        Err(what) => return refused(format!("with {what}, which is not supported: use SHA-256")),
    };
    Ok(match cms::covered(data, signer, hash, content)? {
        Covered::Changed => Verification::Invalid,
        Covered::Bytes(input) => key.verify(hash, padding, &input, &signer.signature),
    })
}

/// Returns the key in a certificate of any version.
pub(crate) fn public_key(certificate: &[u8]) -> Result<PublicKey, Malformed> {
    PublicKey::from_spki(public_key_info(certificate)?.whole)
}
