//! Translates socketmap_table(5) tables of recipients and virtual aliases into a Directory.
use crate::{
    config::{Scope, without_type},
    translate::sockets,
    yaml::{Fields, Value},
};

/// Splits `socketmap:unix:path:name` into the path and the name.
pub(super) fn parse(table: &str) -> Option<(&str, &str)> {
    without_type(table, "socketmap:unix:")?.rsplit_once(':')
}

/// Returns the Directory, if all tables are on the same Unix socket. `server` is the SMTP server
/// that opens them.
pub(super) fn directory(server: Scope<'_>, name: &str, aliases: &[&str], recipients: &[&str]) -> Option<Fields> {
    let first = recipients.first().or(aliases.first())?;
    let (socket, _) = parse(first)?;
    let mut maps = Fields::default();
    for (field, tables) in [("aliases", aliases), ("recipients", recipients)] {
        let on_socket = tables.iter().map(|table| parse(table).filter(|(path, _)| *path == socket));
        let names: Vec<&str> = on_socket.map(|table| Some(table?.1)).collect::<Option<_>>()?;
        maps = maps.with_some(field, (!names.is_empty()).then(|| Value::list(names)));
    }
    // proxymap(8) runs outside the chroot.
    let scope = if first.starts_with("proxy:") { server.of(None) } else { server };
    let document = Fields::document("Directory", name)
        .with("protocol", "socketmap")
        .with("url", format!("unix:{}", sockets::path(scope, socket)))
        .with("cache", "0s")
        .with("maps", maps);
    document.check().is_ok().then_some(document)
}
