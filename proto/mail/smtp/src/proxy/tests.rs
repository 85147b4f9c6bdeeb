use super::*;
use proptest::prelude::*;

/// Reads a header as a driver does, at most `at_once` bytes at a time. Returns the result and the
/// number of bytes consumed.
fn read(stream: &[u8], at_once: usize) -> Option<(Result<ProxySource, Malformed>, usize)> {
    let mut taken = 0;
    loop {
        match parse_header(&stream[..taken]) {
            Ok(ParseStatus::Done(announced)) => return Some((Ok(announced), taken)),
            Ok(ParseStatus::Need(n)) => {
                assert!(n > 0);
                if taken == stream.len() {
                    return None;
                }
                taken = stream.len().min(taken + n.min(at_once));
            }
            Err(e) => return Some((Err(e), taken)),
        }
    }
}

fn line(text: &str) -> Result<ProxySource, Malformed> {
    let stream = format!("PROXY {text}EHLO client.example\r\n");
    let (announced, taken) = read(stream.as_bytes(), usize::MAX).unwrap();
    if announced.is_ok() {
        assert_eq!(&stream[taken..], "EHLO client.example\r\n");
    }
    announced
}

fn binary(command: u8, family: u8, payload: &[u8]) -> Vec<u8> {
    let mut out = SIGNATURE_V2.to_vec();
    out.extend([command, family]);
    out.extend(u16::try_from(payload.len()).unwrap().to_be_bytes());
    out.extend(payload);
    out
}

fn whole(stream: &[u8]) -> Result<ProxySource, Malformed> {
    read(stream, usize::MAX).unwrap().0
}

fn client(address: &str) -> Result<ProxySource, Malformed> {
    Ok(ProxySource::Client(address.parse().unwrap()))
}

#[test]
fn version_1_headers_are_parsed_strictly() {
    assert_eq!(line("TCP4 192.0.2.1 198.51.100.2 40000 25\r\n"), client("192.0.2.1:40000"));
    assert_eq!(line("TCP4 0.0.0.0 0.0.0.0 0 65535\r\n"), client("0.0.0.0:0"));
    assert_eq!(line("TCP6 2001:db8::1 2001:db8::2 65535 465\r\n"), client("[2001:db8::1]:65535"));
    assert_eq!(line("TCP6 ::ffff:192.0.2.1 ::1 1 2\r\n"), client("[::ffff:192.0.2.1]:1"));
    assert_eq!(line("UNKNOWN\r\n"), Ok(ProxySource::Own));
    assert_eq!(line("UNKNOWN ffff::1 \x7f anything 1 2 3\r\n"), Ok(ProxySource::Own));
    let long = "f".repeat(MAX_V1_BYTES - "PROXY UNKNOWN \r\n".len());
    assert_eq!(line(&format!("UNKNOWN {long}\r\n")), Ok(ProxySource::Own));
    for bad in [
        "TCP4 192.0.2.1 198.51.100.2 40000\r\n",
        "TCP4 192.0.2.1 198.51.100.2 40000 25 \r\n",
        "TCP4 192.0.2.1  198.51.100.2 40000 25\r\n",
        "TCP4 192.0.2.1 198.51.100.2 40000 65536\r\n",
        "TCP4 192.0.2.1 198.51.100.2 040 25\r\n",
        "TCP4 192.0.2.1 198.51.100.2 +40 25\r\n",
        "TCP4 192.0.2.01 198.51.100.2 40 25\r\n",
        "TCP4 192.0.2.1 2001:db8::2 40 25\r\n",
        "TCP4 2001:db8::1 2001:db8::2 40 25\r\n",
        "TCP6 192.0.2.1 192.0.2.2 40 25\r\n",
        "TCP6 fe80::1%eth0 2001:db8::2 40 25\r\n",
        "TCP5 192.0.2.1 192.0.2.2 40 25\r\n",
        "tcp4 192.0.2.1 192.0.2.2 40 25\r\n",
        "UNKNOWNX and so on\r\n",
        "TCP4 192.0.2.1 198.51.100.2 40000 25\n",
        "TCP4 192.0.2.1 198.51.100.2 40000 25\r\r\n",
        "TCP4\r192.0.2.1 198.51.100.2 40000 25\r\n",
        "\r\n and a line behind it\r\n",
    ] {
        assert_eq!(line(bad), Err(Malformed::Line), "{bad:?}");
    }
    let longer = format!("UNKNOWN {long}f\r\n");
    assert_eq!(line(&longer), Err(Malformed::TooLong(MAX_V1_BYTES)));
    assert_eq!(line(&"x".repeat(1000)), Err(Malformed::TooLong(MAX_V1_BYTES)));
}

#[test]
fn version_2_headers_are_parsed_strictly() {
    let v4 = [192, 0, 2, 1, 198, 51, 100, 2, 0x9c, 0x40, 0, 25];
    assert_eq!(whole(&binary(0x21, 0x11, &v4)), client("192.0.2.1:40000"));
    let tlvs = [&v4[..], &[4, 0, 2, 0, 0]].concat();
    assert_eq!(whole(&binary(0x21, 0x11, &tlvs)), client("192.0.2.1:40000"));
    let mut v6 = [0; 36];
    v6[0] = 0xfd;
    v6[15] = 1;
    v6[33] = 9;
    assert_eq!(whole(&binary(0x21, 0x21, &v6)), client("[fd00::1]:9"));
    // LOCAL marks the proxy's own connection, such as a health check, whatever the address family.
    for family in [0x00, 0x11, 0x21, 0x31, 0xff] {
        assert_eq!(whole(&binary(0x20, family, &v4)), Ok(ProxySource::Own));
    }
    assert_eq!(whole(&binary(0x20, 0, &[])), Ok(ProxySource::Own));
    assert_eq!(whole(&binary(0x21, 0x00, &v4)), Ok(ProxySource::Own));
    let room = vec![0; MAX_V2_BYTES - FIXED_V2_BYTES];
    assert_eq!(whole(&binary(0x20, 0, &room)), Ok(ProxySource::Own));
    let more = vec![0; MAX_V2_BYTES - FIXED_V2_BYTES + 1];
    assert_eq!(whole(&binary(0x20, 0, &more)), Err(Malformed::TooLong(MAX_V2_BYTES)));
    for command in [0x22, 0x2f, 0x11, 0x31, 0x00] {
        assert_eq!(whole(&binary(command, 0x11, &v4)), Err(Malformed::Command));
    }
    // UDP, Unix sockets and unknown families are rejected.
    for family in [0x12, 0x22, 0x31, 0x32, 0x01, 0x10, 0x41] {
        assert_eq!(whole(&binary(0x21, family, &v6)), Err(Malformed::Family));
    }
    assert_eq!(whole(&binary(0x21, 0x11, &v4[..11])), Err(Malformed::Short));
    assert_eq!(whole(&binary(0x21, 0x21, &v6[..35])), Err(Malformed::Short));
}

#[test]
fn a_missing_header_is_detected_from_the_first_bytes() {
    let hello = [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3, 0, 0, 0, 0];
    for stream in
        [&b"EHLO client.example\r\n"[..], b"PROXYTCP4 1.1.1.1", &hello, b"\r\n\r\n\0\r\nQUIT\r", b"proxy TCP4 x"]
    {
        let (announced, taken) = read(stream, usize::MAX).unwrap();
        assert_eq!((announced, taken), (Err(Malformed::Missing), 12), "{stream:?}");
    }
    assert_eq!(parse_header(b"X"), Err(Malformed::Missing));
}

proptest! {
    /// However the input is split, the result is the same, and no byte after the header is
    /// consumed.
    #[test]
    fn a_header_is_read_to_its_end_and_no_further(
        source in any::<SocketAddr>(),
        other in any::<u16>(),
        version in 1..=2,
        tlvs in prop::collection::vec(any::<u8>(), 0..300),
        behind in prop::collection::vec(any::<u8>(), 0..40),
        at_once in 1usize..30,
    ) {
        let source = SocketAddr::new(source.ip(), source.port());
        let header = match (version, source.ip()) {
            (1, IpAddr::V4(a)) => format!("PROXY TCP4 {a} 192.0.2.9 {} {other}\r\n", source.port()).into_bytes(),
            (1, IpAddr::V6(a)) => format!("PROXY TCP6 {a} 2001:db8::9 {} {other}\r\n", source.port()).into_bytes(),
            (_, ip) => {
                let (family, addresses) = match ip {
                    IpAddr::V4(a) => (0x11, [a.octets(), [9; 4]].concat()),
                    IpAddr::V6(a) => (0x21, [a.octets(), [9; 16]].concat()),
                };
                let ports = [source.port().to_be_bytes(), other.to_be_bytes()].concat();
                binary(0x21, family, &[addresses, ports, tlvs].concat())
            }
        };
        let stream = [header.as_slice(), &behind].concat();
        let read = read(&stream, at_once);
        prop_assert_eq!(read, Some((Ok(ProxySource::Client(source)), header.len())));
    }

    /// Arbitrary input causes no panic, and no read beyond the maximum header length.
    #[test]
    fn arbitrary_input_is_not_read_beyond_the_maximum_length(
        begin in prop::sample::select(vec![
            &b""[..], b"PROXY ", b"PROXY TCP4 ", b"PROXY TCP6 ::1 ", b"PROXY UNKNOWN", SIGNATURE_V2, b"\r\n\r\n\0\r\nQUIT\n\x21\x11",
        ]),
        rest in prop::collection::vec(prop_oneof![any::<u8>(), prop::sample::select(b" \r\n.:0129af".to_vec())], 0..5000),
        at_once in 1usize..30,
    ) {
        let stream = [begin, &rest].concat();
        let max_bytes = if begin.starts_with(b"PROXY") { MAX_V1_BYTES } else { MAX_V2_BYTES };
        match read(&stream, at_once) {
            Some((_, taken)) => prop_assert!(taken <= max_bytes, "{}", taken),
            None => prop_assert!(stream.len() < max_bytes),
        }
    }
}
