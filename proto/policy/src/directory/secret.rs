//! The password with which relays bind to a directory. Like that of a route, it is hidden from most
//! readers, and an update may omit it.
use super::DirectoryServer;
use crate::{FieldError, document::err};
use sealane_records::v1::{self, document::Kind};

/// Returns the password of a Directory document. It is empty if it was hidden or erased.
pub(crate) fn password(document: &v1::Document) -> Option<&str> {
    match &document.kind {
        Some(Kind::Directory(directory)) => Some(&directory.bind.as_ref()?.password),
        _ => None,
    }
}

/// Fills in an omitted password from the `stored` document of the same name, unless it would go to
/// a new host or serve another DN. Returns whether it did.
pub(crate) fn keep_password(document: &mut v1::Document, stored: &[v1::Document]) -> Result<bool, FieldError> {
    let Some(Kind::Directory(new)) = &mut document.kind else {
        return Ok(false);
    };
    let Some(bind) = new.bind.as_mut().filter(|bind| bind.password.is_empty()) else {
        return Ok(false);
    };
    let old = stored.iter().find_map(|d| match &d.kind {
        Some(Kind::Directory(old)) if old.name == new.name => Some(old),
        _ => None,
    });
    let old = old
        .filter(|old| hosts(&new.urls).all(|host| hosts(&old.urls).any(|known| known == host)))
        .and_then(|old| old.bind.as_ref())
        .filter(|old| old.dn == bind.dn && !old.password.is_empty());
    let Some(old) = old else {
        return err(
            &format!("Directory/{}: bind.password", new.name),
            "is missing, and none is stored for this DN at these hosts",
        );
    };
    bind.password.clone_from(&old.password);
    Ok(true)
}

fn hosts(urls: &[String]) -> impl Iterator<Item = String> {
    let servers = urls.iter().flat_map(|url| url.parse::<DirectoryServer>());
    servers.filter_map(DirectoryServer::ldap_host)
}
