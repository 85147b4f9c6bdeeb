//! `s3://BUCKET/KEY`, where a command takes the name of a file or folder.
use anyhow::{Context, ensure};
use object_store::path::Path as Key;
use std::{fmt, path::Path};

/// A bucket, and the key of an object or a prefix in it.
#[derive(Debug, Clone)]
pub(crate) struct S3Url {
    bucket: String,
    key: Key,
}

impl S3Url {
    /// Parses the URL of an object. Returns `None` if `path` names a local file.
    pub(crate) fn object(path: &Path) -> anyhow::Result<Option<Self>> {
        let Some(url) = Self::prefix(path)? else {
            return Ok(None);
        };
        ensure!(
            !url.key.is_root() && !path.to_string_lossy().ends_with('/'),
            "{} names no object: write s3://BUCKET/KEY",
            path.display()
        );
        Ok(Some(url))
    }

    /// Parses the URL of a prefix, which may be empty. Returns `None` if `path` names a local folder.
    pub(crate) fn prefix(path: &Path) -> anyhow::Result<Option<Self>> {
        let Some(rest) = path.as_os_str().as_encoded_bytes().strip_prefix(b"s3://") else {
            return Ok(None);
        };
        let name = path.display();
        let rest = str::from_utf8(rest).with_context(|| name.to_string())?;
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        // The bucket becomes a segment of each request's path, without being escaped.
        ensure!(
            bucket.starts_with(|c: char| c.is_ascii_alphanumeric())
                && bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c)),
            "{name}: write s3://BUCKET/KEY, with only letters, digits, dots and hyphens in BUCKET"
        );
        let key = Key::parse(key).ok().filter(|_| !key.starts_with('/'));
        let key = key.with_context(|| {
            format!("{name}: a key must not contain `//`, a control character, or a segment `.` or `..`")
        })?;
        let bucket = bucket.to_owned();
        Ok(Some(Self { bucket, key }))
    }

    pub(super) fn bucket(&self) -> &str {
        &self.bucket
    }

    pub(super) fn key(&self) -> &Key {
        &self.key
    }

    /// Returns the URL of `name` directly below this prefix.
    pub(super) fn child(&self, name: &str) -> Self {
        Self { bucket: self.bucket.clone(), key: self.key.clone().join(name) }
    }
}

impl fmt::Display for S3Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.bucket, self.key)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_taken_literally_or_refused() {
        let parse = |text| S3Url::object(Path::new(text));
        for good in ["s3://b/k", "s3://my.bucket-1/a b/ü%20+?#.sealane"] {
            assert_eq!(parse(good).unwrap().unwrap().to_string(), good);
        }
        for local in ["backup", "./s3://b/k", "s3:/b/k"] {
            assert!(parse(local).unwrap().is_none(), "{local}");
        }
        for bad in [
            "s3://",
            "s3://b",
            "s3://b/k/",
            "s3:///k",
            "s3://b//k",
            "s3://b/a//k",
            "s3://b/../k",
            "s3://../k",
            "s3://b?x/k",
            "s3://b/k\n",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_prefix_may_be_empty_or_end_with_a_slash() {
        for (prefix, child) in [
            ("s3://b", "s3://b/x"),
            ("s3://b/", "s3://b/x"),
            ("s3://b/p/q", "s3://b/p/q/x"),
            ("s3://b/p/q/", "s3://b/p/q/x"),
        ] {
            let url = S3Url::prefix(Path::new(prefix)).unwrap().unwrap();
            assert_eq!(url.child("x").to_string(), child);
        }
    }
}
