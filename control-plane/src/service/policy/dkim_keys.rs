//! Completes the DKIM keys of a policy that is being applied. Each private key is parsed, kept from
//! the stored policy or generated, and its public key is derived.
use sealane_dkim::{Algorithm, Key};
use sealane_policy::document_key;
use sealane_runtime::{blocking, pem};
use sealane_wire::v1::{self, document::Kind};
use tonic::Status;

/// Returns the documents with the private and public part of every DKIM key filled in, and whether
/// any private key was taken from `old`. Key generation is slow, so it runs on a blocking thread.
pub(super) async fn complete(
    documents: Vec<v1::Document>,
    old: Vec<v1::Document>,
) -> Result<(Vec<v1::Document>, bool), Status> {
    let has_keys = |d: &v1::Document| matches!(d.kind, Some(Kind::DkimKey(_)));
    if !documents.iter().any(has_keys) {
        return Ok((documents, false));
    }
    let done = blocking::run(move || all(documents, &old)).await;
    done.map_err(|e| Status::internal(format!("keys: {e}")))?.map_err(Status::invalid_argument)
}

fn all(mut documents: Vec<v1::Document>, old: &[v1::Document]) -> Result<(Vec<v1::Document>, bool), String> {
    let mut kept = false;
    for document in &mut documents {
        let name = document_key(document);
        let Some(Kind::DkimKey(new)) = &mut document.kind else {
            continue;
        };
        let stored = old.iter().find_map(|d| match &d.kind {
            Some(Kind::DkimKey(x)) if x.name == new.name => Some(&x.keys[..]),
            _ => None,
        });
        for key in &mut new.keys {
            let selector = key.selector.clone();
            let stored = stored.and_then(|all| all.iter().find(|k| k.selector == selector));
            kept |= one(key, stored).map_err(|(field, why)| format!("{name}: keys.{field}: {selector:?}: {why}"))?;
        }
    }
    Ok((documents, kept))
}

type KeyFieldError = (&'static str, String);

/// Completes one key. Returns whether the `stored` private key was kept.
fn one(key: &mut v1::DkimKey, stored: Option<&v1::DkimKey>) -> Result<bool, KeyFieldError> {
    use v1::dkim_key::Algorithm as Named;
    let wanted = match key.algorithm() {
        Named::Unspecified => None,
        Named::Rsa => Some(Algorithm::Rsa),
        Named::Ed25519 => Some(Algorithm::Ed25519),
    };
    let kept = key.private_key.is_empty() && stored.is_some();
    let text = match stored {
        Some(stored) if kept => &stored.private_key,
        _ => &key.private_key,
    };
    let private = if !text.is_empty() {
        let of_text = |e: String| ("privateKey", e);
        let der = pem::private_key(text.as_bytes()).map_err(|e| of_text(e.to_string()))?;
        Key::from_der(der.secret_der()).map_err(|e| of_text(e.to_string()))?
    } else if key.public_key.is_empty() {
        let new = Key::generate(wanted.unwrap_or(Algorithm::Rsa));
        new.map_err(|e| ("privateKey", e.to_string()))?
    } else {
        let why = "is missing, and none is stored for it: leave publicKey out to have a new key made";
        return Err(("privateKey", why.to_owned()));
    };
    let is = private.algorithm();
    if wanted.is_some_and(|wanted| wanted != is) {
        let why = format!("the key is of the kind {}: a new key needs a new selector", is.name());
        return Err(("algorithm", why));
    }
    let failed = |e: sealane_dkim::KeyError| ("privateKey", e.to_string());
    let public = private.public().map_err(failed)?;
    if !key.public_key.is_empty() && key.public_key != public {
        let why = "is not that of the private key: leave it out";
        return Err(("publicKey", why.to_owned()));
    }
    key.algorithm = match is {
        Algorithm::Rsa => Named::Rsa,
        Algorithm::Ed25519 => Named::Ed25519,
    }
    .into();
    key.public_key = public.into();
    key.private_key = private.to_pem().map_err(failed)?;
    Ok(kept)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use v1::dkim_key::Algorithm as Named;

    fn document(keys: Vec<v1::DkimKey>) -> Vec<v1::Document> {
        let document = v1::DkimKeyDocument { name: "a.example".into(), subdomains: false, keys };
        vec![v1::Document { kind: Some(Kind::DkimKey(document)) }]
    }

    fn key(selector: &str, algorithm: Named) -> v1::DkimKey {
        v1::DkimKey { selector: selector.into(), algorithm: algorithm.into(), ..Default::default() }
    }

    fn keys(documents: &[v1::Document]) -> &[v1::DkimKey] {
        match &documents[0].kind {
            Some(Kind::DkimKey(x)) => &x.keys,
            _ => &[],
        }
    }

    #[tokio::test]
    async fn a_key_is_made_once_and_then_kept_without_being_known() {
        let new = document(vec![key("e", Named::Ed25519)]);
        let (made, kept) = complete(new.clone(), Vec::new()).await.unwrap();
        let first = &keys(&made)[0];
        assert!(!kept && first.public_key.len() == 32);
        assert!(first.private_key.starts_with("-----BEGIN PRIVATE KEY-----\n"));
        // Apply the document again, both as originally written and as `policy get` shows it.
        let mut shown = made.clone();
        shown.iter_mut().for_each(sealane_policy::hide_private_keys);
        for again in [new, shown] {
            assert_eq!(complete(again, made.clone()).await.unwrap(), (made.clone(), true));
        }
    }

    #[tokio::test]
    async fn what_does_not_fit_together_is_refused_by_name() {
        let (stored, _) = complete(document(vec![key("e", Named::Ed25519)]), Vec::new()).await.unwrap();
        let foreign = v1::DkimKey { public_key: vec![7; 32].into(), ..key("e", Named::Ed25519) };
        let nonsense = v1::DkimKey { private_key: "SECRET".into(), ..key("x", Named::Rsa) };
        for (key, old, why) in [
            (key("e", Named::Rsa), &stored[..], "keys.algorithm: \"e\": the key is of the kind ed25519"),
            (foreign.clone(), &stored, "keys.publicKey: \"e\": is not that of"),
            (foreign, &[], "keys.privateKey: \"e\": is missing"),
            (nonsense, &[], "keys.privateKey: \"x\": no private key in it"),
        ] {
            let refused = complete(document(vec![key]), old.to_vec()).await.unwrap_err();
            let text = refused.message();
            assert!(text.starts_with("DkimKey/a.example: ") && text.contains(why), "{text}");
            assert!(!text.contains("SECRET"));
        }
    }
}
