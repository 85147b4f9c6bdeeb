//! Route logins and other secrets in documents. Route passwords are stored unhashed, because relays
//! send them to the next hop. They are therefore hidden from most readers, and an update may omit
//! them to keep the stored value.
use crate::{
    directory,
    document::{FieldError, document_key},
    flow,
    protection::keep_key,
};
use sealane_records::v1::{self, document::Kind, oauth_client::Grant};

pub(crate) fn route(document: &v1::Document) -> Option<&v1::Route> {
    match document.kind.as_ref()? {
        Kind::Domain(x) => x.route.as_ref(),
        Kind::Destination(x) => x.route.as_ref(),
        Kind::Submitter(_)
        | Kind::DkimKey(_)
        | Kind::Content(_)
        | Kind::Protection(_)
        | Kind::UserKey(_)
        | Kind::Flow(_)
        | Kind::Directory(_)
        | Kind::Webhook(_)
        | Kind::Expectation(_)
        | Kind::Notices(_)
        | Kind::Access(_) => None,
    }
}

fn route_mut(document: &mut v1::Document) -> Option<&mut v1::Route> {
    match document.kind.as_mut()? {
        Kind::Domain(x) => x.route.as_mut(),
        Kind::Destination(x) => x.route.as_mut(),
        Kind::Submitter(_)
        | Kind::DkimKey(_)
        | Kind::Content(_)
        | Kind::Protection(_)
        | Kind::UserKey(_)
        | Kind::Flow(_)
        | Kind::Directory(_)
        | Kind::Webhook(_)
        | Kind::Expectation(_)
        | Kind::Notices(_)
        | Kind::Access(_) => None,
    }
}

/// Fills in omitted secrets of routes from the `stored` document of the same name, if user name and
/// host are unchanged. Does the same for the other secrets that a reader may lack. Returns whether
/// it filled any.
pub fn keep_passwords(documents: &mut [v1::Document], stored: &[v1::Document]) -> Result<bool, FieldError> {
    let mut kept = false;
    for document in documents {
        kept |= flow::keep_passwords(document, stored)?;
        kept |= keep_key(document, stored)?;
        kept |= crate::secrets::keep_verifiers(document, stored)?;
        kept |= crate::submitter::api_keys::keep_secrets(document, stored)?;
        kept |= directory::keep_password(document, stored)?;
        kept |= crate::webhook::keep_secrets(document, stored)?;
        let key = document_key(document);
        let Some(route) = route_mut(document) else {
            continue;
        };
        if route.logins().next().is_none() {
            continue;
        }
        let old = stored.iter().find(|d| document_key(d) == key);
        let old = old.and_then(self::route);
        kept |= keep_secrets(&key, route, old)?;
        for entry in &mut route.fallbacks {
            kept |= keep_secrets(&key, entry, old)?;
        }
    }
    Ok(kept)
}

/// Fills in the omitted secrets of one entry of a route in the document `key`. They come only from
/// a stored entry that sends them to the same servers, wherever that stands in the list.
fn keep_secrets(key: &str, entry: &mut v1::Route, stored: Option<&v1::Route>) -> Result<bool, FieldError> {
    let Some(login) = &mut entry.login else {
        return Ok(false);
    };
    let old = stored.into_iter().flat_map(v1::Route::entries);
    let old = old
        .filter(|old| old.host.eq_ignore_ascii_case(&entry.host))
        .filter_map(|old| Some((old.port, old.login.as_ref()?)))
        .filter(|(_, old)| account(old) == account(login))
        .min_by_key(|(port, _)| *port != entry.port)
        .map(|(_, old)| old);
    let given = login.clone();
    if let Some(old) = old {
        fill(login, old);
    }
    match missing_secret(login) {
        None => Ok(*login != given),
        Some(field) => Err(FieldError {
            field: format!("{key}: route.login.{field}"),
            reason: format!("is missing, and none is stored there for {:?} at {}", login.username, entry.host),
        }),
    }
}

/// Returns what identifies a login at its host: the user name, and the OAuth client if it has one.
fn account(login: &v1::RouteLogin) -> (&str, Option<(&String, &String)>) {
    let client = login.oauth.as_ref();
    (&login.username, client.map(|c| (&c.token_url, &c.client_id)))
}

fn fill(login: &mut v1::RouteLogin, old: &v1::RouteLogin) {
    if login.password.is_empty() {
        login.password.clone_from(&old.password);
    }
    if let (Some(client), Some(old)) = (&mut login.oauth, &old.oauth) {
        if client.client_secret().is_empty() {
            client.client_secret.clone_from(&old.client_secret);
        }
        if client.grant() == Grant::RefreshToken && client.refresh_token.is_empty() {
            client.refresh_token.clone_from(&old.refresh_token);
        }
    }
}

/// Names the secret without which a login cannot work, if that is empty. A public client has a
/// refresh token and no client secret (RFC 6749 section 2.1).
fn missing_secret(login: &v1::RouteLogin) -> Option<&'static str> {
    let (field, secret) = match &login.oauth {
        None => ("password", login.password.as_str()),
        Some(client) => match client.grant() {
            Grant::ClientCredentials => ("oauth.clientSecret", client.client_secret()),
            Grant::RefreshToken => ("oauth.refreshToken", client.refresh_token.as_str()),
        },
    };
    secret.is_empty().then_some(field)
}

/// Returns the values of each secret field in the route of a Domain or Destination, sorted. A value
/// is empty if it was hidden from the reader or erased from the history.
pub(crate) fn route_secrets(document: &v1::Document) -> [(&'static str, Vec<&str>); 3] {
    let mut passwords = vec![];
    let mut client_secrets = vec![];
    let mut refresh_tokens = vec![];
    for login in route(document).into_iter().flat_map(v1::Route::logins) {
        let Some(client) = &login.oauth else {
            passwords.push(login.password.as_str());
            continue;
        };
        client_secrets.push(client.client_secret());
        if client.grant() == Grant::RefreshToken {
            refresh_tokens.push(client.refresh_token.as_str());
        }
    }
    let mut all = [
        ("route.login.password", passwords),
        ("route.login.oauth.clientSecret", client_secrets),
        ("route.login.oauth.refreshToken", refresh_tokens),
    ];
    all.iter_mut().for_each(|(_, values)| values.sort_unstable());
    all
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::hide_passwords;

    fn login(host: &str, username: &str, password: &str) -> Option<v1::Route> {
        Some(v1::Route {
            host: host.into(),
            port: 587,
            login: Some(v1::RouteLogin { username: username.into(), password: password.into(), oauth: None }),
            ..Default::default()
        })
    }

    fn destination(name: &str, route: Option<v1::Route>) -> v1::Document {
        v1::Document {
            kind: Some(Kind::Destination(v1::DestinationDocument { name: name.into(), route, ..Default::default() })),
        }
    }

    fn domain(name: &str, route: Option<v1::Route>) -> v1::Document {
        v1::Document { kind: Some(Kind::Domain(v1::DomainDocument { name: name.into(), route, ..Default::default() })) }
    }

    #[test]
    fn what_was_shown_without_passwords_is_applied_as_it_was() {
        let stored = [
            destination("*", login("smtp.example", "app", "secret")),
            destination("a.example", None),
            domain("a.example", login("mail.example", "relay", "hidden")),
        ];
        let mut shown = stored.clone();
        hide_passwords(&mut shown);
        let printed = shown.iter().filter_map(route).filter_map(|r| r.login.as_ref());
        assert!(printed.clone().count() == 2 && printed.clone().all(|l| l.password.is_empty()));
        assert!(keep_passwords(&mut shown, &stored).unwrap());
        assert_eq!(shown, stored);
        assert!(!keep_passwords(&mut shown, &[]).unwrap(), "nothing is missing");
    }

    #[test]
    fn a_password_is_kept_for_nobody_else_and_goes_to_no_other_host() {
        let stored = [
            destination("*", login("smtp.example", "app", "secret")),
            destination("b.example", login("smtp.example", "app", "")),
        ];
        for (name, host, username) in [
            ("*", "smtp.other.example", "app"),
            ("*", "smtp.example", "eve"),
            ("a.example", "smtp.example", "app"),
            ("b.example", "smtp.example", "app"),
        ] {
            let mut new = [destination(name, login(host, username, ""))];
            let why = keep_passwords(&mut new, &stored).unwrap_err().to_string();
            let field = format!("Destination/{name}: route.login.password: is missing");
            assert!(why.starts_with(&field), "{why}");
            assert!(!why.contains("secret"));
        }
        let mut new = [destination("*", login("SMTP.example", "app", ""))];
        assert!(keep_passwords(&mut new, &stored).unwrap());
    }
}
