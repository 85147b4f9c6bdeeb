//! Which addresses the tables of canonical(5) apply to.
use crate::config::{Scope, Tables};

/// Opens the tables of the parameter `name`, such as `canonical_maps`. Returns none if its
/// `*_classes` parameter leaves out `class`, such as `envelope_sender`.
pub(super) fn tables(main: Scope<'_>, name: &str, class: &str, note: &str) -> Tables {
    let classes = main.get(&name.replace("_maps", "_classes"));
    let parameter = main.get(name);
    if classes.origin.is_default() || parameter.value.is_empty() {
        return main.tables(name, note);
    }
    let words = classes.words();
    let has = |class: &str| words.iter().any(|word| word.eq_ignore_ascii_case(class));
    // An alias changes the envelope alone, so it needs no header class.
    let recipients_fit = has("envelope_recipient") || !has("header_recipient");
    if has("envelope_sender") == has("header_sender") && recipients_fit {
        let note = "It selects whether the tables become aliases or Flow rules.";
        main.report.translated(&classes.origin, note);
    } else if has("envelope_sender") && recipients_fit && replaces_author(main) {
        let note = "rewriteFrom also replaces the address in From, as your header check does.";
        main.report.differs(&classes.origin, note);
    } else {
        let note = "rewriteFrom replaces both the envelope sender and From, and an alias only the \
                    envelope recipient. Only the envelope classes are translated: review the result.";
        main.report.not_possible(&classes.origin, note);
    }
    if has(class) {
        return main.tables(name, note);
    }
    let unused = Tables::open_quietly(main.postfix, &parameter.origin, &parameter.words());
    let lines = unused.entries().map(|entry| &entry.origin);
    for origin in lines.chain([&parameter.origin]) {
        let note = format!("{} leaves out {class}.", classes.origin.item);
        if has(&class.replace("envelope", "header")) {
            main.report.not_possible(origin, "Addresses cannot be rewritten in the header alone. Use a milter.")
        } else {
            main.report.not_needed(origin, &note)
        }
    }
    Tables::default()
}

/// Whether a header check replaces the From field.
fn replaces_author(main: Scope<'_>) -> bool {
    ["header_checks", "smtp_header_checks"].into_iter().any(|name| {
        let parameter = main.get(name);
        let tables = Tables::open_quietly(main.postfix, &parameter.origin, &parameter.words());
        let replaces = |result: &str| result.replace([' ', '\t'], "").to_ascii_lowercase().starts_with("replacefrom:");
        tables.entries().any(|entry| replaces(&entry.value))
    })
}
