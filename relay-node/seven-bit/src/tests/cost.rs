//! Hostile content at two sizes, n and 10 n. Cost is counted in allocations and output bytes.
use super::{assert_fits, convert_in};
use crate::Survey;
use allocation_counter::measure;

const CHUNK_BYTES: usize = 64 << 10;

#[test]
fn a_long_parameter_name_is_not_repeated_for_each_piece_of_its_value() {
    for n in [3000, 30_000] {
        let name = "n".repeat(n);
        let value = "ü".repeat(n / 2);
        let content = format!("Content-Disposition: a; {name}={value}\r\n").repeat(10) + "\r\n";
        let out = convert_in(content.as_bytes(), CHUNK_BYTES).unwrap();
        let size = content.len();
        let written = out.len();
        assert!(written < 2 * size, "{size} bytes became {written}");
        assert_fits(&out);
    }
}

#[test]
fn content_that_would_grow_beyond_the_limit_is_left_alone() {
    // Each of these names becomes an encoded-word of its own.
    let content = |n| [b"To: ", &b"\xff,".repeat(n)[..], b"\r\n\r\n"].concat();
    assert!(convert_in(&content(20_000), CHUNK_BYTES).is_ok());
    let refused = convert_in(&content(200_000), CHUNK_BYTES).map(|out| out.len());
    assert!(refused.unwrap_err().to_string().contains("4 times"));
}

#[test]
fn work_is_linear_and_memory_is_bounded() {
    const MULTIPART: &str = "Content-Type: multipart/mixed; boundary=b\r\n\r\n";
    for (start, repeated) in [
        ("", "Content-Type: message/rfc822\r\n\r\n"),
        ("", "Content-Type: multipart/digest; boundary=b\r\n\r\n--b\r\n"),
        (MULTIPART, "--b\r\nü\r\n"),
        (MULTIPART, "--b--x\r\n"),
        ("", "a: ü\r\n"),
        ("Subject:", " ü a"),
        ("Subject:", "\r\n ü"),
        ("To: ", "(ü"),
        ("To: ", "\"ü\","),
        ("Content-Type: a/b", ";a=ü"),
        ("Content-Transfer-Encoding: quoted-printable\r\n\r\nü", " \t"),
        ("Content-Transfer-Encoding: quoted-printable\r\n\r\nü", "="),
        ("Content-Transfer-Encoding: base64\r\n\r\nQQ==", "ü\r\n"),
        ("\r\nü", " \r"),
    ] {
        let [small, large] = [150_000, 1_500_000].map(|bytes| {
            let content = start.to_owned() + &repeated.repeat(bytes / repeated.len());
            measure(|| {
                let mut survey = Survey::default();
                survey.push(content.as_bytes());
                drop(survey.finish());
            })
        });
        let costs = format!("{start:?} {repeated:?}: {small:?}, then {large:?}");
        assert!(large.bytes_total <= 12 * small.bytes_total, "{costs}");
        assert!(large.bytes_max < 16 << 20, "{costs}");
    }
}
