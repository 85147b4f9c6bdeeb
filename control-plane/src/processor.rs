//! The check of the processor. RocksDB's CRC-32C is compiled for x86-64-v2 (`.cargo/c++`), and
//! would end the process with SIGILL on an older one.

/// The error for a processor that lacks these instruction sets.
#[derive(Debug, thiserror::Error)]
#[error(
    "this processor lacks {}, and Sealane needs x86-64-v2. Give a virtual machine the CPU type \
     x86-64-v2, Nehalem or host",
    .0.join(", ")
)]
pub struct MissingInstructions(Vec<&'static str>);

/// Checks that the processor can run the store. Call it before any volume is read.
pub fn check() -> Result<(), MissingInstructions> {
    judge(&[
        #[cfg(target_arch = "x86_64")]
        ("SSSE3", is_x86_feature_detected!("ssse3")),
        #[cfg(target_arch = "x86_64")]
        ("SSE4.1", is_x86_feature_detected!("sse4.1")),
        #[cfg(target_arch = "x86_64")]
        ("SSE4.2", is_x86_feature_detected!("sse4.2")),
        #[cfg(target_arch = "x86_64")]
        ("POPCNT", is_x86_feature_detected!("popcnt")),
    ])
}

/// Takes the name of each required instruction set, and whether the processor has it.
fn judge(required: &[(&'static str, bool)]) -> Result<(), MissingInstructions> {
    let missing: Vec<_> = required.iter().filter(|(_, is_present)| !is_present).map(|(name, _)| *name).collect();
    if missing.is_empty() { Ok(()) } else { Err(MissingInstructions(missing)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_missing_instruction_sets_are_named() {
        assert!(judge(&[("SSSE3", true)]).is_ok());
        let refusal = judge(&[("SSSE3", true), ("SSE4.2", false), ("POPCNT", false)]);
        let text = refusal.expect_err("two are missing").to_string();
        assert!(text.contains("lacks SSE4.2, POPCNT, and"), "{text}");
    }
}
