//! Names for the TLS decision that an administrator understands without the table of rows.
//!
//! Stored records, signed receipts and JSON keep the row's code, such as `D16:D9`.
use std::str::FromStr;

use crate::{DecidedBy, Row};

/// The code and the name of every row.
const ROWS: [(Row, &str, &str); 20] = [
    (Row::D1, "D1", "dns-failure"),
    (Row::D2, "D2", "no-domain"),
    (Row::D3, "D3", "null-mx"),
    (Row::D4, "D4", "dane"),
    (Row::D5, "D5", "dane"),
    (Row::D6, "D6", "encrypt-only"),
    (Row::D7, "D7", "verified"),
    (Row::D8, "D8", "tlsa-failure"),
    (Row::D9, "D9", "mta-sts"),
    (Row::D10, "D10", "encrypt-only"),
    (Row::D11, "D11", "verified"),
    (Row::D12, "D12", "dane"),
    (Row::D13, "D13", "mta-sts"),
    (Row::D14, "D14", "encrypt-only"),
    (Row::D15, "D15", "encrypt-only"),
    (Row::D16, "D16", "requiretls-unmet"),
    (Row::D17, "D17", "level-unmet"),
    (Row::D18, "D18", "waived"),
    (Row::D19, "D19", "configured"),
    (Row::D22, "D22", "not-in-mta-sts"),
];

/// The text is not the code of a row. A newer build may have recorded it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownRow;

impl FromStr for DecidedBy {
    type Err = UnknownRow;

    fn from_str(code: &str) -> Result<Self, UnknownRow> {
        let under_require_tls = code.strip_prefix("D16:");
        let code = under_require_tls.unwrap_or(code);
        let (row, ..) = ROWS.iter().find(|row| row.1 == code).ok_or(UnknownRow)?;
        Ok(Self { row: *row, require_tls: under_require_tls.is_some() })
    }
}

impl DecidedBy {
    /// Returns the row that decided.
    pub fn row(self) -> Row {
        self.row
    }

    /// Returns the name of the rule, such as `dane`, `encrypt-only` or `mta-sts+requiretls`.
    pub fn name(self) -> String {
        let named = ROWS.iter().find(|row| row.0 == self.row);
        let (.., name) = named.expect("the table has every row");
        if self.require_tls && self.row != Row::D16 { format!("{name}+requiretls") } else { (*name).to_owned() }
    }

    /// Whether the rule accepts any certificate.
    pub fn accepts_any_certificate(self) -> bool {
        matches!(self.row, Row::D6 | Row::D10 | Row::D14 | Row::D15 | Row::D18)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recorded_code_is_parsed_as_the_decision_that_wrote_it() {
        for (row, ..) in ROWS {
            for require_tls in [false, true] {
                let decision = DecidedBy { row, require_tls };
                assert_eq!(decision.to_string().parse(), Ok(decision));
            }
        }
        for code in ["", "D20", "D16:", "d4", "dane"] {
            assert_eq!(code.parse::<DecidedBy>(), Err(UnknownRow), "{code}");
        }
    }

    #[test]
    fn the_manual_gives_each_code_the_name_that_is_printed() {
        let manual = include_str!("../../../../docs/policy.md");
        for (_, code, name) in ROWS {
            let documented = manual.lines().any(|line| {
                let mut cells = line.split('|').map(str::trim).skip(1);
                cells.next() == Some(&format!("`{name}`"))
                    && cells.any(|cell| cell.split(", ").any(|listed| listed == code))
            });
            assert!(documented, "{code} {name}");
        }
    }
}
