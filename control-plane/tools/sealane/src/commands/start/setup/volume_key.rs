//! The key with which a machine encrypts its volume. Each machine makes its own.
use super::{
    files::{FileSet, Files, Owner, Target},
    plan::{CONFIG, DATA},
};
use std::path::Path;

pub(crate) const PATH: &str = "/etc/sealane/volume.key";

/// Returns the section of the control plane's configuration that names the key.
pub(crate) fn configuration() -> String {
    format!("# Without this key the volume cannot be read: keep a copy.\nencryption:\n  keyFile: {PATH}\n")
}

/// Returns whether the machine's files include the key. A machine that is already set up stays as
/// it is, and an empty one gets a key if `by_default`.
pub(crate) fn is_wanted(files: &Files, by_default: bool) -> bool {
    if let Ok(text) = std::fs::read_to_string(files.real(CONFIG)) {
        return files.wrote(PATH) && text.contains(PATH);
    }
    if files.exists(&format!("{DATA}/FORMAT")) {
        return files.exists(&format!("{DATA}/KEY"));
    }
    by_default
}

/// Returns the key file. It is never made for a volume that is encrypted already.
pub(crate) fn part(root: &Path, data: &'static str) -> FileSet {
    let data_key = root.join(data.trim_start_matches('/')).join("KEY");
    FileSet::secret(vec![Target::secret(PATH, Owner::Control)], move || {
        anyhow::ensure!(
            !data_key.exists(),
            "{PATH} is missing, and a new key would not open the encrypted volume {data}: put it back from your copy"
        );
        let key = data_encoding::HEXLOWER.encode(&rand::random::<[u8; 32]>());
        Ok(vec![key + "\n"])
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn write(files: &mut Files, path: &str, text: String) {
        let part = FileSet::text(Target::open(path), text);
        files.write(vec![part], false).unwrap();
    }

    #[test]
    fn a_machine_that_was_set_up_without_a_key_gets_none() {
        for existing in [CONFIG, "/var/lib/sealane/FORMAT"] {
            let root = tempfile::tempdir().unwrap();
            let mut files = Files::below(root.path()).unwrap();
            assert!(is_wanted(&files, true) && !is_wanted(&files, false));
            write(&mut files, existing, String::new());
            assert!(!is_wanted(&files, true), "{existing}");
        }
    }

    #[test]
    fn the_lost_key_of_an_encrypted_volume_is_not_made_again() {
        let root = tempfile::tempdir().unwrap();
        let mut files = Files::below(root.path()).unwrap();
        files.write(vec![part(root.path(), DATA)], false).unwrap();
        write(&mut files, CONFIG, configuration());
        write(&mut files, "/var/lib/sealane/KEY", String::new());
        std::fs::remove_file(files.real(PATH)).unwrap();
        assert!(is_wanted(&files, false));
        let refused = files.write(vec![part(root.path(), DATA)], false).unwrap_err();
        assert!(refused.to_string().contains("put it back"), "{refused}");
        assert!(!files.exists(PATH));
    }
}
