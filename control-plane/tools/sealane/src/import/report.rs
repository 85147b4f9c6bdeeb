//! The report of an import, as text and as JSON.
use sealane_postfix_import::{Finding, Import, Outcome};
use serde_json::json;

/// Each outcome with its heading and its name in JSON. What needs work comes last, next to the prompt.
const OUTCOMES: [(Outcome, &str, &str); 3] = [
    (Outcome::Translated, "translated", "translated"),
    (Outcome::NotNeeded, "not needed", "notNeeded"),
    (Outcome::NotPossible, "not possible", "notPossible"),
];

pub(super) fn json(import: &Import) -> serde_json::Value {
    let finding = |finding: &Finding| {
        let outcome = OUTCOMES.iter().find(|(o, ..)| *o == finding.outcome);
        json!({
            "file": finding.file, "line": (finding.line > 0).then_some(finding.line),
            "item": finding.item, "outcome": outcome.map(|(.., name)| name), "note": finding.note,
        })
    };
    json!({
        "policy": import.policy,
        "relayConfiguration": import.relay_configuration,
        "report": import.findings.iter().map(finding).collect::<Vec<_>>(),
    })
}

pub(super) fn text(import: &Import) -> String {
    let mut text = String::from("\nFor the configuration file of each relay node:\n\n");
    text.extend(
        import
            .relay_configuration
            .lines()
            .map(|line| format!("  {line}\n")),
    );
    let mut counts = Vec::new();
    for (outcome, heading, _) in OUTCOMES {
        let all: Vec<&Finding> = import
            .findings
            .iter()
            .filter(|f| f.outcome == outcome)
            .collect();
        counts.push(format!("{} {heading}", all.len()));
        if !all.is_empty() {
            text += &format!("\n{}\n", heading.to_uppercase());
        }
        // Neighbours with the same note share it.
        for group in all.chunk_by(|a, b| a.note == b.note) {
            text.extend(group.iter().map(|finding| match finding.line {
                0 if finding.file == "policy" => format!("  policy  {}\n", finding.item),
                0 => format!("  {} (default)  {}\n", finding.file, finding.item),
                line => format!("  {}:{line}  {}\n", finding.file, finding.item),
            }));
            text.extend(
                group
                    .first()
                    .map(|finding| format!("      {}\n", finding.note)),
            );
        }
    }
    text + &format!("\n{}\n", counts.join(", "))
}
