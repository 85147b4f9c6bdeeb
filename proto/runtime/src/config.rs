//! Reads a configuration file, which is validated whole before anything binds.
pub use sealane_config::{ByteSize, Config, ConfigError, ConfigSpan, parse};
use std::path::Path;

/// Reads `path`, and continues as [`parse`] does.
pub fn load<T: Config>(
    path: &Path,
    adjust: impl FnOnce(&mut T) -> Result<(), ConfigError>,
    check_files: impl FnOnce(&T) -> Result<(), ConfigError>,
) -> Result<T, ConfigError> {
    let file = path.display().to_string();
    let bytes = std::fs::read(path).map_err(|e| ConfigError::unreadable(&file, None, e))?;
    let text = sealane_yaml::text(&bytes).map_err(|e| ConfigError::unreadable(&file, e.line, &e))?;
    parse(&text, &file, adjust, check_files)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, Deserialize)]
    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    struct Example {
        #[allow(dead_code, reason = "only parsed")]
        body_budget: ByteSize,
        lease: ConfigSpan,
    }
    impl Config for Example {
        fn validate(&self) -> Result<(), ConfigError> {
            if self.lease.0.is_zero() { Err(ConfigError::field("lease", "must not be 0")) } else { Ok(()) }
        }
    }

    #[test]
    fn what_the_command_line_says_is_validated_with_the_file() {
        let with = |lease: u64| {
            let given = ConfigSpan(std::time::Duration::from_secs(lease));
            let text = "bodyBudget: 1MiB\nlease: 3s\n";
            let adjust = |c: &mut Example| {
                c.lease = given;
                Ok(())
            };
            parse(text, "f.yaml", adjust, |_| Ok(()))
        };
        assert_eq!(with(5).unwrap().lease.0.as_secs(), 5);
        assert!(with(0).is_err());
        let refused = |_: &mut Example| Err(ConfigError::field("--lease", "too long"));
        let e = parse("bodyBudget: 1MiB\nlease: 3s\n", "f.yaml", refused, |_| Ok(())).unwrap_err();
        assert_eq!(e.to_string(), "configuration error: --lease: too long");
    }

    #[test]
    fn a_file_is_read_however_it_was_saved() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("f.yaml");
        let read = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            load::<Example>(&path, |_| Ok(()), |_| Ok(()))
        };
        let text = "\u{feff}# written by hand\r\n---\r\nbodyBudget: 1MiB\r\nlease: 3s\r\n...\r\n";
        assert_eq!(read(text.as_bytes()).unwrap().lease.0.as_secs(), 3);
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&wide).unwrap().lease.0.as_secs(), 3);
        let e = read(text.replace("3s", "0s").as_bytes()).unwrap_err();
        assert!(e.to_string().contains("f.yaml line 4: lease: "), "{e}");
        let e = read(b"bodyBudget: 1MiB\n# M\xfcll\nlease: 3s\n").unwrap_err();
        assert!(e.to_string().contains("f.yaml line 2: has the byte 0xfc"), "{e}");
    }

    #[test]
    fn errors_name_field_and_line() {
        let e = parse::<Example>("bodyBudget: 1MiB\nlease: 0s\n", "f.yaml", |_| Ok(()), |_| Ok(()))
            .unwrap_err()
            .to_string();
        assert_eq!(e, "configuration error in f.yaml line 2: lease: must not be 0");
        let e =
            parse::<Example>("bodyBudget: 1MiB\nlese: 3s\n", "f.yaml", |_| Ok(()), |_| Ok(())).unwrap_err().to_string();
        assert!(e.contains("line 2") && e.contains("lese"), "{e}");
        let e = parse::<Example>("bodyBudget: much\nlease: 3s\n", "f.yaml", |_| Ok(()), |_| Ok(()))
            .unwrap_err()
            .to_string();
        assert!(e.contains("line 1: bodyBudget: ") && e.contains("much"), "{e}");
        let e = parse::<Example>("{ bodyBudget: 1MiB, lease: soon }\n", "f.yaml", |_| Ok(()), |_| Ok(()))
            .unwrap_err()
            .to_string();
        assert!(e.contains("line 1: lease: ") && e.contains("soon"), "{e}");
    }
}
