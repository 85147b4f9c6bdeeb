//! The interface through which a search learns what its caller may see.
use sealane_records::v1;

/// Cuts records down to what one caller may see. `None` means that nothing of a record is visible.
///
/// A search compares its conditions only with what is left, so they cannot probe for the rest.
pub trait View {
    fn message(&self, message: v1::MessageHistory) -> Option<v1::MessageHistory>;
    fn refusal(&self, refusal: v1::RefusalRecord) -> Option<v1::RefusalRecord>;
}

/// The view of the index, which holds everybody's mail.
pub(crate) struct Everything;

impl View for Everything {
    fn message(&self, message: v1::MessageHistory) -> Option<v1::MessageHistory> {
        Some(message)
    }

    fn refusal(&self, refusal: v1::RefusalRecord) -> Option<v1::RefusalRecord> {
        Some(refusal)
    }
}
