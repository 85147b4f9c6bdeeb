//! The report of an import, as text and as JSON.
use sealane_postfix_import::{Finding, Import, LOG_FILE, Outcome};
use serde_json::json;

/// Each outcome with its heading and its name in JSON. What needs work comes last, next to the prompt.
const OUTCOMES: [(Outcome, &str, &str); 4] = [
    (Outcome::Translated, "translated", "translated"),
    (Outcome::NotNeeded, "not needed", "notNeeded"),
    (Outcome::Differs, "differs", "differs"),
    (Outcome::NotPossible, "not possible", "notPossible"),
];

/// Maximum number of lines in each list of the verdict.
const MAX_NAMED: usize = 20;

fn with_outcome(import: &Import, outcome: Outcome) -> Vec<&Finding> {
    import.findings.iter().filter(|f| f.outcome == outcome).collect()
}

fn can_switch(import: &Import) -> bool {
    import.unserved_domains.is_empty() && with_outcome(import, Outcome::NotPossible).is_empty()
}

pub(super) fn json(import: &Import) -> serde_json::Value {
    let finding = |finding: &Finding| {
        let outcome = OUTCOMES.iter().find(|(o, ..)| *o == finding.outcome);
        json!({
            "file": finding.file, "line": (finding.line > 0).then_some(finding.line),
            "item": finding.item, "outcome": outcome.map(|(.., name)| name), "note": finding.note,
            "features": finding.features,
        })
    };
    json!({
        "verdict": {
            "canSwitch": can_switch(import),
            "unservedDomains": import.unserved_domains,
            "steps": import.steps,
            "obstacles": with_outcome(import, Outcome::NotPossible).len(),
            "differences": with_outcome(import, Outcome::Differs).len(),
        },
        "policy": import.policy,
        "relayConfiguration": import.relay_configuration,
        "report": import.findings.iter().map(finding).collect::<Vec<_>>(),
    })
}

fn verdict(import: &Import) -> String {
    let differences = with_outcome(import, Outcome::Differs).len();
    let mut obstacles = with_outcome(import, Outcome::NotPossible);
    // Settings come first, because the lines of one table could fill the list.
    obstacles.sort_by_key(|f| !["main.cf", "master.cf", "policy"].contains(&f.file.as_str()));
    obstacles.dedup_by(|next, last| {
        next.file == "master.cf" && (&next.file, next.line, &next.note) == (&last.file, last.line, &last.note)
    });
    let obstacles: Vec<String> = obstacles.into_iter().map(label).collect();
    let mut text = String::from(if !can_switch(import) {
        "VERDICT: This site cannot switch as it stands.\n"
    } else if import.steps.is_empty() {
        "VERDICT: This site can switch.\n"
    } else {
        "VERDICT: This site can switch after the steps below.\n"
    });
    for (title, lines) in [
        (
            "These hosted domains got no Domain for their mailboxes, so their mail would be \
             refused",
            &import.unserved_domains,
        ),
        ("These items stand in the way, and NOT POSSIBLE gives the way round each", &obstacles),
        ("Take these steps before you switch", &import.steps),
    ] {
        if !lines.is_empty() {
            text += &format!("\n{title}:\n");
        }
        text.extend(lines.iter().take(MAX_NAMED).map(|line| format!("  {line}\n")));
        if lines.len() > MAX_NAMED {
            text += &format!("  and {} more\n", lines.len() - MAX_NAMED);
        }
    }
    text + &format!("\nAlso read the {differences} items under DIFFERS.\n")
}

/// Says what stands in the way, if the site cannot switch.
pub(crate) fn obstacles(import: &Import) -> Option<String> {
    let items =
        with_outcome(import, Outcome::NotPossible).into_iter().map(|f| format!("{}\n      {}", label(f), f.note));
    let lines = import.unserved_domains.iter().cloned().chain(items).take(MAX_NAMED);
    let lines: String = lines.map(|line| format!("  {line}\n")).collect();
    (!can_switch(import)).then(|| format!("This site cannot switch as it stands:\n{lines}"))
}

/// Returns the place and the name of an item.
fn label(finding: &Finding) -> String {
    let Finding { file, item, .. } = finding;
    match finding.line {
        0 if file == "policy" || file == LOG_FILE => format!("{file}  {item}"),
        0 => format!("{file} (default)  {item}"),
        line => format!("{file}:{line}  {item}"),
    }
}

pub(super) fn text(import: &Import) -> String {
    let mut text = verdict(import) + "\nFor the configuration file of each relay node:\n\n";
    text.extend(import.relay_configuration.lines().map(|line| format!("  {line}\n")));
    let mut counts = Vec::new();
    for (outcome, heading, _) in OUTCOMES {
        let all = with_outcome(import, outcome);
        counts.push(format!("{} {heading}", all.len()));
        if !all.is_empty() {
            text += &format!("\n{}\n", heading.to_uppercase());
        }
        // Neighbours with the same note share it.
        for group in all.chunk_by(|a, b| a.note == b.note) {
            text.extend(group.iter().map(|finding| format!("  {}\n", label(finding))));
            text.extend(group.first().map(|finding| format!("      {}\n", finding.note)));
        }
    }
    text + &format!("\n{}\n", counts.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_postfix_import::{Passwords, import};

    #[test]
    fn the_report_begins_with_the_verdict_and_the_unserved_domains() -> anyhow::Result<()> {
        let refusal = "VERDICT: This site cannot switch as it stands.\n\nThese hosted domains";
        for (transport, start, can_switch) in [
            ("lmtp:unix:/run/lmtp", "VERDICT: This site can switch after the steps", true),
            ("virtual", refusal, false),
        ] {
            let main = format!(
                "compatibility_level = 3.6\nmyhostname = mx.a.example\nmydestination =\n\
                         virtual_mailbox_domains = a.example\nvirtual_transport = {transport}\n"
            );
            let master = "smtp unix - - n - - smtp\nlmtp unix - - n - - lmtp\n";
            let read = |path: &str| Ok(if path == "/main.cf" { main.as_str() } else { master }.as_bytes().to_vec());
            let import = import("", &read, Passwords::Omit, None)?;
            assert!(text(&import).starts_with(start), "{}", text(&import));
            assert_eq!(json(&import)["verdict"]["canSwitch"], can_switch);
        }
        Ok(())
    }
}
