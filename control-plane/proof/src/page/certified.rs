//! What the page says about a certified delivery.
use super::rows::{Row, date};
use sealane_evidence::{
    Keys,
    certified::{Assurance, Finding, Outcome, Proof, ProofError, verify},
    statement::{lines, restore_caveat},
};

/// The proof of a certified delivery to one recipient, whatever its outcome.
#[derive(Debug, Clone)]
pub struct Receipt {
    /// The recipient, as the statement names it.
    pub recipient: String,
    /// The file that `sealane certified verify` reads.
    pub file: String,
    /// Whether the cluster has recorded an acceptance.
    pub is_accepted: bool,
}

/// What a receipt in a page says. A person's signature in it has not been verified.
#[derive(Debug, Clone)]
pub struct CertifiedAnswer {
    /// The recipient of the offer.
    pub recipient: String,
    /// How the certified delivery ended.
    pub outcome: Outcome,
    /// Who vouches for the answer. `None` if there was no answer.
    pub assurance: Option<Assurance>,
}

impl CertifiedAnswer {
    /// Reads the file of a receipt. Returns `None` if it is not valid.
    pub(crate) fn from_receipt(file: &str) -> Option<Self> {
        let proof = Proof::read(file.as_bytes()).ok()?;
        let mut logged = proof.log.iter().flat_map(|step| lines(&step.entry));
        let is_accepted = logged.any(|line| line == ("step", "accept"));
        let finding = read(file, is_accepted).ok()?;
        Some(Self { recipient: finding.offer.to.clone(), outcome: finding.outcome, assurance: finding.assurance })
    }
}

/// The rows about a certified delivery.
pub(super) struct Acceptance {
    pub(super) rows: Vec<Row>,
    pub(super) is_received: bool,
}

const LABEL: &str = "Answer to the offer";

impl Acceptance {
    pub(super) fn new(receipt: &Receipt) -> Self {
        let finding = match read(&receipt.file, receipt.is_accepted) {
            Ok(finding) => finding,
            Err(why) => {
                return Self { rows: vec![Row::new(LABEL, &format!("no valid receipt: {why}"))], is_received: false };
            }
        };
        let mut rows = Vec::new();
        // Where there is no answer, the statement says more than the receipt, and may be newer.
        if let Some(assurance) = finding.assurance {
            let answer = if receipt.is_accepted { "accepted" } else { "refused" };
            rows.push(Row::new(LABEL, answer));
            rows.push(Row::new("\u{2013} answered by", &finding.signer));
            rows.push(Row::new("\u{2013} answer counted at", &date(finding.at)));
            rows.push(Row::new("\u{2013} assurance", &explain(assurance)));
        }
        if let Some(period) = finding.unknown {
            rows.push(Row::new("\u{2013} restored", &restore_caveat(period)));
        }
        Self { rows, is_received: finding.outcome == Outcome::Received }
    }
}

/// Returns the name of an assurance, and who vouches for such an answer.
fn explain(assurance: Assurance) -> String {
    let meaning = match assurance {
        Assurance::Mailbox => {
            "only this server vouches for the answer. The recipient signed nothing, and it is not \
             known who read the mailbox"
        }
        Assurance::Domain => "the recipient's domain signed the answer for its user",
        Assurance::Person => "the answer is signed with the recipient's own key",
    };
    format!("{}: {meaning}", assurance.word())
}

fn read(file: &str, is_accepted: bool) -> Result<Finding, ProofError> {
    let proof = Proof::read(file.as_bytes())?;
    let keys = Keys::parse(&proof.key).map_err(|e| ProofError::Invalid(e.to_string()))?;
    // A person's signature was verified by the relay that received it, against the policy of that
    // time. The reader can verify it again from the receipt.
    verify(&proof, &keys, |offer, _, _| {
        let signer = format!("{}, by a signed message", offer.to);
        Ok((signer, is_accepted))
    })
}
