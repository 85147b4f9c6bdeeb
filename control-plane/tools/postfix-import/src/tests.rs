mod access;
mod flow;
mod neighbours;
mod plain_relays;
mod reading;
mod report;
mod routing;

use crate::{Finding, Import, ImportError, Outcome, Passwords, import};
use sealane_policy::{Explanation, Given, Listener, PolicySnapshot, Question, explain_message};
use sealane_types::{Mailbox, ReversePath};
use std::{path::Path, process::Command};

const BASE: &str = "compatibility_level = 3.6\nmyhostname = mx.clinic.example\nmydestination =\n\
                    myorigin = $mydomain\nmynetworks = 10.0.0.0/24\n";
const MASTER: &str = "smtp inet n - n - - smtpd\nsmtp unix - - n - - smtp\nrelay unix - - n - - smtp\n\
                      lmtp unix - - n - - lmtp\nlocal unix - n n - - local\nerror unix - - n - - error\n";
const INSIDE: &str = "10.0.0.5";
const OUTSIDE: &str = "203.0.113.1";

/// Runs one of Postfix's programs with this `main.cf`, and returns its output.
pub(crate) fn run(program: &str, main: &str, arguments: &[&str]) -> String {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("master.cf"), "").unwrap();
    let path = directory.path().join("main.cf");
    std::fs::write(&path, main).unwrap();
    // Postfix waits for a file that has just been written to settle.
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    let mut command = Command::new(Path::new("/usr/sbin").join(program));
    let output = command.arg("-c").arg(directory.path()).args(arguments).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

/// Imports files that are named relative to `/etc/postfix`. Of equal names, the first counts.
fn import_files(files: &[(&str, &[u8])], passwords: Passwords) -> Result<Import, ImportError> {
    let read = |path: &str| {
        let name = path.trim_start_matches("/etc/postfix/");
        let file = files.iter().find(|(known, _)| *known == name);
        file.map(|(_, bytes)| bytes.to_vec()).ok_or(format!("{path}: not found"))
    };
    let log = read("log").ok().map(|bytes| {
        let mut log = crate::MailLog::default();
        String::from_utf8_lossy(&bytes).lines().for_each(|line| log.add_line(line));
        log.end_file("log", None);
        log
    });
    import("/etc/postfix", &read, passwords, log.as_ref())
}

struct Imported {
    result: Import,
    policy: PolicySnapshot,
}

/// Imports `main` after [`BASE`], with further files.
fn imported(main: &str, files: &[(&str, &str)]) -> Imported {
    imported_with(main, files, Passwords::Omit)
}

fn imported_with(main: &str, files: &[(&str, &str)], passwords: Passwords) -> Imported {
    let main = format!("{BASE}{main}");
    let standard = [("main.cf", main.as_str()), ("master.cf", MASTER)];
    let files = files.iter().chain(&standard).map(|(name, text)| (*name, text.as_bytes()));
    let result = import_files(&Vec::from_iter(files), passwords).unwrap();
    println!("{}\n{:#?}", result.policy, result.findings);
    let (documents, _) = sealane_policy::parse_with_passwords(&result.policy, "policy").unwrap();
    let policy = PolicySnapshot::new(1, documents).unwrap();
    Imported { result, policy }
}

impl Imported {
    /// Explains a message on port 25 with these header fields.
    fn explain(&self, client: &str, from: &str, to: &str, fields: &[(&str, &str)]) -> Explanation {
        let question = Question {
            from: ReversePath::parse(from).unwrap(),
            author: None,
            to: Mailbox::parse(to).unwrap(),
            client: client.parse().ok(),
            client_name: None,
            helo: "client.example".to_owned(),
            user: None,
            listener: Some(Listener::Mx),
        };
        let mut given = Given::default();
        fields.iter().for_each(|(name, text)| given.message.add_field(name, text));
        explain_message(&self.policy, &question, &given)
    }

    fn accepts(&self, client: &str, from: &str, to: &str) -> bool {
        self.explain(client, from, to, &[]).refused.is_none()
    }

    fn relays_for(&self, client: &str) -> bool {
        self.accepts(client, "ann@clinic.example", "you@remote.example")
    }

    /// Returns each mailbox with its first next hop, for mail from inside.
    fn deliveries(&self, from: &str, to: &str) -> String {
        let all = self
            .explain(INSIDE, from, to, &[])
            .deliveries
            .into_iter()
            .map(|d| format!("{} {}", d.mailbox, d.next_hop.unwrap_or("mx".into())));
        all.collect::<Vec<_>>().join(", ")
    }

    /// Returns the last finding for an item.
    fn finding(&self, item: &str) -> &Finding {
        let found = self.result.findings.iter().rfind(|f| f.item == item);
        found.unwrap_or_else(|| panic!("{item} is not in the report"))
    }

    fn outcome(&self, item: &str) -> Outcome {
        self.finding(item).outcome
    }

    #[track_caller]
    fn assert_has(&self, text: &str) {
        assert!(self.result.policy.contains(text), "no {text}");
    }
}
