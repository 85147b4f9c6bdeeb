//! The mails that Sealane writes to people: their wording in English and German, and their MIME form.
//!
//! ```text
//!  Offer, Receipt, InvalidAnswer, …  ─┐
//!                                     ├─► ComposedMail ─► plain text and HTML ─► MIME
//!  Style of the sender's domain      ─┘
//! ```
//!
//! Each kind of mail is a struct of facts with a method `compose`. The policy supplies the [`Style`].
//! The crate is pure, and all times are seconds since 1970. It signs nothing, and does not know the
//! formats of the attachments that programs read.
//!
//! # Invariants
//!
//! - Text from mail or from the policy stays text. It cannot add a header field, a MIME part or
//!   HTML, and it loses the characters that control the direction of writing.
//! - Both parts are rendered from the same blocks, so they say the same.
//! - The HTML part loads nothing from the network, and shows the address of each link.
//! - A mail is 7-bit, unless one of its addresses is not.
#![forbid(unsafe_code)]

mod acceptance;
mod code;
mod composed_mail;
mod date;
mod invalid_answer;
mod mime;
mod offer;
mod pickup_answer;
mod pickup_notice;
mod read_receipt;
mod receipt;
mod render;
mod report;
mod style;

pub use acceptance::DomainAcceptance;
pub use code::Code;
pub use composed_mail::ComposedMail;
pub use date::TimeZone;
pub use invalid_answer::{AnswerFault, InvalidAnswer};
pub use mime::Heading;
pub use offer::Offer;
pub use pickup_answer::{AnswerAttachment, PickupAnswer};
pub use pickup_notice::{PickupCause, PickupNotice};
pub use read_receipt::ReadReceipt;
pub use receipt::{AcceptedBy, Receipt};
pub use report::{Event, LetterEvent, Obstacle, Problem, Report};
pub use style::{Language, Style, Texts};
