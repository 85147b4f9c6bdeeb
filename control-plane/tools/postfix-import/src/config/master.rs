//! The services of `master.cf` (master(5)).
use super::{Settings, assignment, define, logical_lines, syntax::split_outside_braces, syntax_error, unbraced};
use crate::{
    ImportError,
    report::{Origin, Report},
};

/// The name, type and command of the services in Postfix's own `master.cf` that affect the
/// translation.
const STANDARD_SERVICES: [(&str, &str, &str); 9] = [
    ("smtp", "inet", "smtpd"),
    ("smtp", "unix", "smtp"),
    ("relay", "unix", "smtp"),
    ("lmtp", "unix", "lmtp"),
    ("local", "unix", "local"),
    ("virtual", "unix", "virtual"),
    ("error", "unix", "error"),
    ("retry", "unix", "error"),
    ("discard", "unix", "discard"),
];

#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) origin: Origin,
    /// The name of a transport, or the `host:port` of a listener.
    pub(crate) name: String,
    /// The type: `inet`, `unix`, `pass` and so on.
    pub(crate) kind: String,
    /// `None` leaves it to the compatibility level.
    pub(crate) is_chrooted: Option<bool>,
    pub(crate) command: String,
    pub(crate) overrides: Settings,
}

pub(super) fn parse(text: &str, report: &Report) -> Result<Vec<Service>, ImportError> {
    let mut services: Vec<Service> = Vec::new();
    for (line, text) in logical_lines(text) {
        let fields = split_outside_braces(&text, |c| c.is_ascii_whitespace());
        let [name, kind, _, _, chroot, _, _, command, arguments @ ..] = fields.as_slice() else {
            let reason = "a service needs eight fields. A line of options begins with white space";
            return Err(syntax_error(&Origin::new("master.cf", line, ""), reason));
        };
        let origin = Origin::new("master.cf", line, &format!("{name}/{kind}"));
        report.expect(&origin);
        report.uses(&origin, &format!("service {command}"));
        if let Some(at) = services.iter().position(|s| s.origin.item == origin.item) {
            let earlier = services.remove(at);
            let note = format!("Line {line} replaces it.");
            let overrides = earlier.overrides.values().map(|setting| &setting.origin);
            for replaced in overrides.chain([&earlier.origin]) {
                report.not_needed(replaced, &note);
            }
        }
        services.push(Service {
            overrides: overrides(arguments, &origin, report),
            origin,
            name: (*name).to_owned(),
            kind: (*kind).to_owned(),
            is_chrooted: (*chroot != "-").then_some(*chroot == "y"),
            command: (*command).to_owned(),
        });
    }
    Ok(services)
}

/// Reads `-o name=value` and `-o { name = value }`.
fn overrides(arguments: &[&str], service: &Origin, report: &Report) -> Settings {
    let mut settings = Settings::new();
    // What follows `argv=` belongs to an external command.
    let mut arguments = arguments.iter().take_while(|a| !a.starts_with("argv="));
    while let Some(argument) = arguments.next() {
        let option = match argument.strip_prefix("-o") {
            Some("") => arguments.next().copied().unwrap_or_default(),
            Some(attached) => attached,
            None => continue,
        };
        match assignment(unbraced(option)) {
            Some((name, value)) => define(&mut settings, name, value, service.part(name), report),
            None => report.not_possible(service, "An option is not of the form -o name=value."),
        }
    }
    settings
}

/// Returns the services to assume if `master.cf` cannot be read.
pub(super) fn assumed(why: &str, report: &Report) -> Vec<Service> {
    let origin = Origin::new("master.cf", 0, "services");
    let note = format!("{why}. The standard services were assumed: add the file, and import again.");
    report.not_possible(&origin, &note);
    let service = |(name, kind, command): (&str, &str, &str)| Service {
        origin: origin.clone(),
        name: name.to_owned(),
        kind: kind.to_owned(),
        is_chrooted: Some(false),
        command: command.to_owned(),
        overrides: Settings::new(),
    };
    STANDARD_SERVICES.map(service).into()
}
