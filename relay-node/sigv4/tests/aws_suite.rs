//! Verifies the signed requests of AWS's test suite, which is the folder
//! `tests/aws-signing-test-suite/v4` of the repository awslabs/aws-c-auth:
//!
//! ```text
//! SIGV4_SUITE=FOLDER cargo test -p sealane-sigv4 --test aws_suite -- --ignored
//! ```
#![allow(clippy::unwrap_used, reason = "tests")]
use aws_lc_rs::digest::{SHA256, digest};
use http::{HeaderMap, HeaderName};
use sealane_sigv4::{RequestHead, SignedRequest};
use std::fs;

/// The secret, service and time of all cases.
const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
const SERVICE: &str = "service";
const TIME: &str = "2015-08-30T12:36:00Z";

fn verifies(request: &str, secret: &str) -> bool {
    let (head, body) = request.split_once("\n\n").unwrap();
    let head = head.replace("\n ", " ");
    let mut lines = head.lines();
    let request_line = lines.next().unwrap().strip_suffix(" HTTP/1.1").unwrap();
    let (method, target) = request_line.split_once(' ').unwrap();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut headers = HeaderMap::new();
    for (name, value) in lines.map(|line| line.split_once(':').unwrap()) {
        headers.append(name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
    }
    let head = RequestHead { method, path, query, headers: &headers };
    let signed = SignedRequest::parse(head, &[SERVICE], TIME.parse().unwrap()).unwrap();
    let hash = digest(&SHA256, body.as_bytes());
    signed.is_signed_with(secret, hash.as_ref().try_into().unwrap())
}

#[test]
#[ignore = "needs AWS's test suite in the folder that SIGV4_SUITE names"]
fn every_request_of_the_suite_verifies_with_its_secret_only() {
    let folder = std::env::var_os("SIGV4_SUITE").expect("SIGV4_SUITE is not set");
    let mut verified = 0;
    for case in fs::read_dir(folder).unwrap() {
        let case = case.unwrap().path();
        // Only S3 signs paths without normalizing them.
        if case.to_string_lossy().ends_with("-unnormalized") {
            continue;
        }
        let request = fs::read_to_string(case.join("header-signed-request.txt")).unwrap();
        assert!(verifies(&request, SECRET), "{}", case.display());
        assert!(!verifies(&request, "another"), "{}", case.display());
        verified += 1;
    }
    assert!(verified >= 30, "the folder has only {verified} cases");
}
