//! Obtains the keys that wrap the volume's data key, from a file or from a program.
use sealane_config::{ConfigError, control::EncryptionConfig};
use sealane_runtime::blocking;
use sealane_store::WrappingKeys;
use std::{fs::File, io::Read, path::Path, process::Stdio};
use tokio::{io::AsyncReadExt, process::Command};
use zeroize::Zeroizing;

/// Maximum size of a key file, and of a key command's output, in bytes.
const MAX_TEXT_BYTES: usize = 16 << 10;
const KEY_FILE: &str = "encryption.keyFile";
const KEY_COMMAND: &str = "encryption.keyCommand";

/// Returns the keys that the file or the command gives now, or `None` if encryption is off.
///
/// # Cancel safety
/// Cancel safe: a command that is still running is killed.
pub(crate) async fn volume_keys(config: &EncryptionConfig) -> Result<Option<WrappingKeys>, ConfigError> {
    if let Some(path) = &config.key_file {
        return blocking::in_place(|| read_file(path)).map(Some);
    }
    let Some([program, arguments @ ..]) = config.key_command.as_deref() else {
        return Ok(None);
    };
    // Leave the arguments out of errors, because they may include a token.
    let wrong = |why: String| ConfigError::field(KEY_COMMAND, format!("{program}: {why}"));
    let timeout = config.key_command_timeout.0;
    let ask = || async {
        let keys = tokio::time::timeout(timeout, run(program, arguments)).await;
        keys.unwrap_or_else(|_| Err(format!("did not finish within {timeout:?}")))
    };
    // Ask twice: a command that makes a new key each time would work until the next start, and
    // the volume would then be lost.
    let keys = ask().await.map_err(wrong)?;
    let again = ask().await.map_err(wrong)?;
    if keys.fingerprint() != again.fingerprint() {
        let why = "printed another key when it was run again: it must fetch a key that is kept";
        return Err(wrong(why.to_owned()));
    }
    Ok(Some(keys))
}

/// Checks that the key file still has the key with this fingerprint, which the next start needs.
pub(crate) fn check_key_file(path: &Path, fingerprint: &str) -> Result<(), ConfigError> {
    if read_file(path)?.contains(fingerprint) {
        return Ok(());
    }
    let why = format!("{}: has only other keys", path.display());
    Err(ConfigError::field(KEY_FILE, why))
}

/// Returns a buffer for key text that never has to grow, so that it leaves no copy behind.
fn buffer() -> Zeroizing<Vec<u8>> {
    Zeroizing::new(Vec::with_capacity(2 * MAX_TEXT_BYTES))
}

fn check_length(text: &[u8]) -> Result<(), String> {
    if text.len() > MAX_TEXT_BYTES {
        return Err(format!("gives more than {MAX_TEXT_BYTES} bytes, which is no list of keys"));
    }
    Ok(())
}

pub(super) fn read_file(path: &Path) -> Result<WrappingKeys, ConfigError> {
    let wrong = |why: String| ConfigError::field(KEY_FILE, format!("{}: {why}", path.display()));
    // Opening a named pipe would block, and the file is read more than once.
    if path.metadata().is_ok_and(|file| !file.is_file()) {
        let why = "is not a regular file; use encryption.keyCommand to get a key from a program";
        return Err(wrong(why.to_owned()));
    }
    let mut text = buffer();
    File::open(path)
        .and_then(|file| file.take(MAX_TEXT_BYTES as u64 + 1).read_to_end(&mut text))
        .map_err(|e| wrong(e.to_string()))?;
    check_length(&text).map_err(wrong)?;
    WrappingKeys::parse(&text).map_err(|e| wrong(e.to_string()))
}

/// Runs the key command. Its standard error is discarded, because it could show a secret.
async fn run(program: &str, arguments: &[String]) -> Result<WrappingKeys, String> {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|e| format!("{e}; give the program and each argument as one item of the list"))?;
    let output = child.stdout.take().expect("the output is piped");
    let mut text = buffer();
    let read = output.take(MAX_TEXT_BYTES as u64 + 1).read_to_end(&mut text).await;
    read.map_err(|e| e.to_string())?;
    check_length(&text)?;
    let status = child.wait().await.map_err(|e| e.to_string())?;
    if !status.success() {
        return Err(format!("failed with {status}: run it as this node's user to see why"));
    }
    WrappingKeys::parse(&text).map_err(|e| e.to_string())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn shell(script: &str) -> EncryptionConfig {
        EncryptionConfig {
            key_command: Some(["sh", "-c", script].map(str::to_owned).into()),
            ..EncryptionConfig::default()
        }
    }

    #[tokio::test]
    async fn a_file_and_a_command_give_the_same_key() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = EncryptionConfig { key_file: Some(file.path().to_owned()), ..EncryptionConfig::default() };
        let empty = read_file(file.path()).map(drop).unwrap_err().to_string();
        assert!(empty.contains("encryption.keyFile") && empty.contains("no key"), "{empty}");
        std::fs::write(&file, "0".repeat(64) + "\r\n").unwrap();
        let command = shell("printf %064d 0");
        let read = volume_keys(&config).await.unwrap();
        let printed = volume_keys(&command).await.unwrap();
        assert_eq!(read.unwrap().fingerprint(), printed.unwrap().fingerprint());
    }

    #[tokio::test]
    async fn a_command_that_gives_no_lasting_key_is_refused_without_its_output() {
        for (script, cause) in [
            ("printf %064d 0; exit 3", "exit status: 3"),
            ("echo hunter2", "line 1 is not a key"),
            ("yes hunter2", "more than 16384 bytes"),
            ("printf %064d $$", "printed another key"),
        ] {
            let error = volume_keys(&shell(script)).await.unwrap_err().to_string();
            assert!(error.contains(KEY_COMMAND) && error.contains(cause), "{error}");
            assert!(!error.contains("hunter2") && !error.contains("0000"), "{error}");
        }
    }

    #[test]
    fn a_key_file_must_be_a_regular_file() {
        let error = read_file(Path::new("/dev/null")).map(drop).unwrap_err();
        assert!(error.to_string().contains("not a regular file"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_command_that_hangs_times_out() {
        let error = volume_keys(&shell("exec tail -f /dev/null")).await.unwrap_err();
        assert!(error.to_string().contains("within 30s"), "{error}");
    }
}
