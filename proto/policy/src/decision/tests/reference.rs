//! A second implementation of the tables, which follows the manual sentence by sentence. It works on the names of the
//! values, so that it shares not even a type with the first.

pub(super) fn encryption(is_ciphertext: bool, need: &str, keys: &str, may_pick_up: bool, signing: &str) -> String {
    if is_ciphertext {
        return "AlreadyEncrypted".to_owned();
    }
    if need == "NotAsked" || need == "Exempt" {
        return format!("InClear({need})");
    }
    let obstacle = keys.strip_prefix("Lacking(").map_or("", |rest| rest.trim_end_matches(')'));
    let could_be_encrypted = need != "PreferredForSome";
    if obstacle == "UnreachableCluster" || (obstacle == "UncheckedCertificate" && could_be_encrypted) {
        return format!("Defer({obstacle})");
    }
    if obstacle.is_empty() && could_be_encrypted {
        let is_openpgp = keys == "One(Openpgp)" || (keys == "Both" && signing == "Openpgp");
        return format!("Encrypt({})", if is_openpgp { "Openpgp" } else { "Smime" });
    }
    if need.starts_with("Preferred") {
        let reason = match obstacle {
            "NoKey" if could_be_encrypted => "NoRecipientKey",
            "FailedLookup" if could_be_encrypted => "FailedLookup",
            _ => "SharedContent",
        };
        return format!("InClear({reason})");
    }
    if obstacle == "NoKey" && may_pick_up {
        return "PickUp".to_owned();
    }
    let is_final = need == "Required" && ["NoKey", "BlindCopy", "MixedFormats", "RefusedFormat"].contains(&obstacle);
    format!("{}({obstacle})", if is_final { "Refuse" } else { "Defer" })
}

pub(super) struct SignatureInput<'a> {
    pub(super) need: &'a str,
    pub(super) arrival: &'a str,
    pub(super) keys: &'a str,
    pub(super) encryption: &'a str,
    pub(super) is_author_ambiguous: bool,
    pub(super) is_lenient: bool,
}

pub(super) fn signature(input: &SignatureInput<'_>) -> String {
    let SignatureInput { need, arrival, keys, encryption, is_author_ambiguous, is_lenient } = *input;
    let is_insisted = !is_lenient && (need == "Required" || need.starts_with("Promised"));
    if need != "NotAsked" && arrival != "Plain" && (arrival.starts_with("Signed") || !is_insisted) {
        return "Unsigned(ArrivedProtected)".to_owned();
    }
    if need == "NotAsked" || need == "Exempt" {
        return format!("Unsigned({need})");
    }
    if is_author_ambiguous {
        return "Refuse(AmbiguousAuthor)".to_owned();
    }
    let own: Vec<_> = keys.split(' ').filter(|key| *key != "none").collect();
    let around = if arrival.starts_with("Encrypted") { arrival } else { encryption };
    let checkable = own.iter().find(|key| around == "None" || around.contains(**key));
    if let Some(key) = checkable.or(own.first().filter(|_| is_lenient)) {
        return format!("Sign({key})");
    }
    let result = match (need, own.is_empty()) {
        ("Required", true) => "Refuse(NoKey)",
        ("Required", false) => "Refuse(OtherFormat)",
        ("Usual", true) => "Unsigned(NoSigningKey)",
        ("Usual" | "PromisedInOtherFormat", false) => "Unsigned(OtherFormat)",
        _ => "Defer",
    };
    result.to_owned()
}
