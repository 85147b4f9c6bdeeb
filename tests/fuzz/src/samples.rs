//! Seed inputs for the targets. The first two bytes of an SMTP session configure the target: see
//! `sessions.rs`.

pub(crate) const CLIENTS: &[&[u8]] = &[
    b"\x00\x00EHLO a.example\r\nSTARTTLS\r\n",
    b"\x03\x05EHLO a.example\r\nMAIL FROM:<a@b.example> SIZE=9 BODY=8BITMIME\r\nRCPT TO:<c@d.example>\r\nDATA\r\n\
      ..x\r\n.\r\nQUIT\r\n",
    b"\x04\xffEHLO a.example\r\nAUTH PLAIN AGRlbW8Ac2VjcmV0\r\nMAIL FROM:<> RET=HDRS ENVID=a+20b REQUIRETLS\r\n\
      RCPT TO:<\"c d\"@d.example> NOTIFY=SUCCESS ORCPT=rfc822;x@y.example\r\nBDAT 6\r\ntext\r\nBDAT 3 LAST\r\nx\r\n\
      NOOP\r\n",
    b"\x05\x01EHLO a.example\nAUTH LOGIN\nZGVtbw==\nc2VjcmV0\nMAIL FROM:a@b.example SMTPUTF8\n\
      RCPT TO:j\xc3\xbcrgen@d.example\nDATA\nx\n.\nRSET\n",
    b"\x05\x07EHLO a.example\r\nAUTH SCRAM-SHA-256 bixs\r\n*\r\nAUTH XOAUTH2\r\nZGVtbw==\r\nVRFY a\r\nHELO b\r\n",
];

pub(crate) const SERVERS: &[&[u8]] = &[
    b"\x00\x00220 mx ESMTP\r\n250-mx\r\n250 STARTTLS\r\n220 go\r\n250-mx\r\n250-PIPELINING\r\n250-SIZE 1000\r\n\
      250-DSN\r\n250 8BITMIME\r\n250 ok\r\n250 2.1.5 ok\r\n550 5.1.1 no\r\n354 go\r\n250 2.0.0 taken\r\n221 bye\r\n",
    b"\x01\x08220 mx\r\n250-mx\r\n250-AUTH PLAIN LOGIN\r\n250 REQUIRETLS\r\n334 \r\n235 2.7.0 ok\r\n250 ok\r\n\
      250 ok\r\n452 4.5.3 enough\r\n354 go\r\n451-4.3.0 not\r\n451 4.3.0 now\r\n250 ok\r\n",
    b"\x01\x01220-hi\r\n220 mx\r\n502 no\r\n250 mx\r\n421 4.3.2 closing\r\n",
];

pub(crate) const CONTENT: &[&[u8]] = &[
    b"",
    b"From: ann@a.example\r\nTo: bob@b.example\r\nSubject: x\r\n\r\n.\r\n..\r\n.x\r\n\r\n",
    b"From: Ann <ann@a.example>\r\nMIME-Version: 1.0\r\nContent-Type: multipart/mixed; boundary=a\r\n\r\n--a\r\n\
      Content-Type: text/plain; charset=utf-8\r\n\r\nf\xc3\xbcr dich\r\n--a\r\nContent-Type: message/rfc822\r\n\
      Content-Transfer-Encoding: base64\r\n\r\nU3ViamVjdDogeA0KDQp4\r\n--a--\r\n",
    b"From: ann@a.example\r\nContent-Type: multipart/signed; protocol=\"application/pkcs7-signature\"; \
      micalg=sha-256;\r\n\tboundary=\"b\"\r\n\r\n--b\r\nContent-Type: text/plain\r\n\r\nx\r\n--b\r\n\
      Content-Type: application/pkcs7-signature\r\nContent-Transfer-Encoding: base64\r\n\r\n\
      MIAGCSqGSIb3DQEHAqCAMIACAQExDzANBglghkgBZQMEAgEFADCABgkqhkiG9w0BBwEAAAAA\r\n--b--\r\n",
    b"Relay-Trace: v=1; id=x; k=mail.example/trace+00000000; c=all; rec=00; th=00; hh=00; bh=00; s=AAAA\r\n\
      DKIM-Signature: v=1; a=ed25519-sha256; d=a.example; s=x; h=from; bh=x; b=x\r\nReceived: from a\r\n\tby b\r\n\
      From: ann@a.example\r\n\r\nx\r\n",
    include_bytes!("../../../proto/mail/content/src/tests/openpgp/cleartext.asc"),
    include_bytes!("../../../proto/mail/content/src/tests/openpgp/encrypted.asc"),
    include_bytes!("../../../proto/mail/content/src/tests/pem/rfc1421-figure-3"),
];

pub(crate) const SIGNATURES: &[&[u8]] = &[
    b"DKIM-Signature: v=1; a=rsa-sha256; c=relaxed/simple; d=a.example; s=x; l=4; t=1; x=2;\r\n\
      \th=from:subject; bh=AAAA; b=AAAA\r\nFrom: a@a.example\r\nSubject: x\r\n\r\nx  \r\n\r\n",
    b"ARC-Seal: i=1; a=rsa-sha256; cv=none; d=a.example; s=x; b=AAAA\r\n\
      ARC-Message-Signature: i=1; a=rsa-sha256; c=relaxed/relaxed; d=a.example; s=x; h=from; bh=AAAA; b=AAAA\r\n\
      ARC-Authentication-Results: i=1; a.example; spf=pass\r\nFrom: Team: a@a.example, \"B\" <b@b.example>;\r\n\r\n\
      x\r\n",
];

pub(crate) const PROXY: &[&[u8]] = &[
    b"PROXY TCP4 192.0.2.1 198.51.100.2 40000 25\r\n",
    b"PROXY TCP6 2001:db8::7 2001:db8::8 40000 25\r\n",
    b"PROXY UNKNOWN\r\n",
    b"\r\n\r\n\0\r\nQUIT\n\x21\x11\x00\x0c\xc0\0\x02\x01\xc6\x33\x64\x02\x9c\x40\0\x19",
    b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0",
];

pub(crate) const ADDRESSES: &[&[u8]] = &[
    b"Ann.b+c@A.example",
    b"\"a b\\\"@c\"@d.example",
    b"u@[IPv6:2001:db8::1]",
    b"j\xc3\xbcrgen@b\xc3\xbccher.example.",
    b"Postmaster",
    b" (comment)\r\n <one.two@a.example>",
    b"192.0.2.0/24",
    b"SUCCESS,FAILURE,DELAY",
];

pub(crate) const XTEXT: &[&[u8]] = &[b"a+20b+2Bc", b"x=y z", b"utf-8;j\xc3\xbcrgen\\x{FC}"];

pub(crate) const SCRAM: &[&[u8]] = &[
    b"n,,n=user=2Cx,r=abc\nc=biws,r=abcxyz,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
    b"p=tls-exporter,a=user,n=user,r=abc\nc=cD10bHMtZXhwb3J0ZXIsLA==,r=abcxyz,p=AAAA",
    b"y,,n=user,r=abc,x=y\nc=eSws,r=abcxyz,x=y,p=",
];

pub(crate) const TOKENS: &[&[u8]] = &[
    b"n,a=user@example.com,\x01host=a\x01auth=Bearer eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2EifQ.AAAA\x01\x01",
    b"user=alice\x01auth=Bearer eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2EifQ.AAAA\x01\x01",
    b"{\"keys\":[{\"kty\":\"RSA\",\"n\":\"AQAB\",\"e\":\"AQAB\"},{\"kty\":\"OKP\",\"crv\":\"Ed25519\",\"x\":\"AAAA\",\"kid\":\"1\"}]}",
];

pub(crate) const DOMAIN_ANSWERS: &[&[u8]] =
    &[b"sealane-answer/v1\noffer: abababababababababababababababababababababababababababababababab\nanswer: accept\n\
        domain: b.example\nselector: s1\nkey: iodf/x6zhFFXes1a/uQFRWVo3XyJ4JCGOgVXvHr0nxc=\n\
        signature: 9UAsm6s16tgny6EBCp5nFpYQOvGN1cxNFUcq8IztjYXIthemxXSL+b29TDppx6AawCuqYg6n2r/Y8xQyS2phCw==\n"];

pub(crate) const OFFERS: &[&[u8]] =
    &[b"Content-Type: multipart/mixed; boundary=a\r\n\r\n--a\r\nContent-Type: text/plain; name=\"offer.txt\"\r\n\r\n\
        YSBub3RlCg==\r\n--a\r\nContent-Type: application/octet-stream; name=message.sealed\n\nAAEC\nAwQF\n--a--\n"];

pub(crate) const REPLIES: &[&[u8]] = &[
    b"In-Reply-To:\r\n <certified.04000000000000000000000000-2@mx.example>\r\n\r\nAccept.\r\n\r\n\
      > abababababababababababababababab\r\n> ABABABABABABABABABABABABABABABAB\r\nREFUSE\r\n",
    b"<style>p{}</style><p>I&nbsp;accept.</p><!-- x \
      --><blockquote>abababababababababababababababab<br>abababababababababababababababab</blockquote>",
    b"Content-Type: multipart/report\r\n\r\n--b\r\nContent-Type: message/delivery-status\r\n\r\n\
      Reporting-MTA: dns; a\r\n\r\nFinal-Recipient: rfc822; b@b\r\nAction: failed\r\nStatus: 5.1.1\r\n\r\n--b\r\n\r\n\
      Certified-Offer-Token: 04000000000000000000000000-2.ab\r\n",
];

pub(crate) const RECEIPTS: &[&[u8]] =
    &[b"{\n  \"format\": \"sealane-certified/v1\",\n  \"offer\": \"sealane-offer/v1\\n\\n\xe2\x80\x94 a \
        AAAAAAAA\\n\",\n  \"answer\": \"\",\n  \"log\": [\n    {\n      \"entry\": \"step: offer\\n\",\n      \
        \"index\": 1,\n      \"path\": [\n        \"ab\"\n      ]\n    }\n  ],\n  \"checkpoint\": \
        \"a\\n2\\nAAAA\\n\",\n  \"key\": \"a+00000000+AQ==\"\n}\n"];

pub(crate) const REPORTS: &[&[u8]] = &[
    b"Content-Type: application/tlsrpt+json\r\n\r\n\
      {\"organization-name\":\"a\",\"date-range\":{\"start-datetime\":\"2026-04-01T00:00:00Z\",\"end-datetime\":\"2026-04-01T23:59:59Z\"},\"contact-info\":\"a@a.example\",\"report-id\":\"1\",\"policies\":[{\"policy\":{\"policy-type\":\"sts\",\"policy-string\":[\"version: STSv1\"],\"policy-domain\":\"b.example\",\"mx-host\":[\"*.b.example\"]},\"summary\":{\"total-successful-session-count\":5,\"total-failure-session-count\":1},\"failure-details\":[{\"result-type\":\"certificate-expired\",\"sending-mta-ip\":\"192.0.2.1\",\"receiving-mx-hostname\":\"mx.b.example\",\"failed-session-count\":1}]}]}\r\n",
    b"Content-Type: multipart/report; boundary=a\r\n\r\n--a\r\nContent-Type: application/tlsrpt+gzip\r\n\
      Content-Transfer-Encoding: base64\r\n\r\nH4sIAAAAAAAAA6uuBQBDv6ajAgAAAA==\r\n--a--\r\n",
];

pub(crate) const TXT: &[&[u8]] = &[
    b"v=TLSRPTv1; rua=mailto:tls%2Dreports@a.example?subject=x, https://a.example/x;",
    b"v=spf1 +a:a.example/24//64 -mx ip4:192.0.2.0/24 ip6:2001:db8::/32 ~exists:%{ir}.%{l1r+-}._spf.%{d2} ptr \
      include:b.example exp=%{S}.example redirect=c.example",
    b"v=DMARC1; p=reject; sp=quarantine; np=none; adkim=s; aspf=r; pct=50; t=y; psd=n; rua=mailto:a@a.example",
    b"v=DKIM1; k=ed25519; p=11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=",
    b"v=DKIM1; k=rsa; t=s; p=MIIBIjANBgkq hkiG9w0BAQEF",
];

pub(crate) const STS: &[&[u8]] = &[
    b"version: STSv1\r\nmode: enforce\r\nmx: *.mail.example\r\nmx: mx.example\r\nmax_age: 86400\r\n",
    b"\xef\xbb\xbfversion:STSv1\nmode:none\nmax_age:0\n\n",
];

pub(crate) const PEM: &[&[u8]] = &[
    include_bytes!("../../../proto/runtime/src/pem/text/openssl_req_x509.pem"),
    include_bytes!("../../../proto/mail/content/src/tests/gpgsm/root.pem"),
    b"-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n\
      -----END PRIVATE KEY-----\n",
];

pub(crate) const POLICIES: &[&[u8]] = &[
    b"kind: Domain\nname: a.example\nrecipients: [ann, bob]\naliases:\n  sales: [ann@a.example]\n---\n\
      kind: Destination\nname: '*'\nroute: { host: mx.example, port: 25 }\ntls: { level: encrypt }\n",
    b"kind: Submitter\nname: app\nsenders: [\"@a.example\"]\nnetworks: [10.0.0.0/8]\n...\n# nothing\n--- \n",
    b"\xef\xbb\xbfkind: Content\r\nname: a.example\r\nincoming:\r\n  signature: demand\r\n",
];

pub(crate) const BACKUPS: &[&[u8]] =
    &[b"SEALBKUP\0\0\0\x01\x01\0\0\0\0\0\0\0\0", b"SEALBKUP\0\0\0\x01\x01\xff\xff\xff\xff"];

pub(crate) const RECORDS: &[&[u8]] =
    &[b"\x0a\x09\x0a\x07relay-1", b"\x1a\x20\x0a\x101234567890123456\x12\x0c\x0a\x03a@b\x12\x05\x0a\x03c@d"];

/// What milters send: on each line a command byte and its data.
pub(crate) const MILTERS: &[&[u8]] = &[
    b"O\0\0\0\x06\0\0\x01\xff\0\x1f\xf0\x80\0\0\0\x02i {auth_authen}\0\np\nhX-A\0 a\0\n\
      i\0\0\0\x01X-B\0b\0\nm\0\0\0\x01Subject\0\0\nqvirus\0\nbnew\na",
    b"O\0\0\0\x02\0\0\0\x3f\0\0\0\0\nc\nc\nc\ny550-5.1.1 No 100%%\0\nt",
    b"O\0\0\0\x06\0\0\0\0\0\0\x04\x0f\nc\ns\nc\ns\nd",
];

/// Results of a bind and of StartTLS; a group; a reference and the end of a page.
pub(crate) const LDAP: &[&[u8]] = &[
    b"0\x15\x02\x01\x02a\x10\x0a\x011\x04\x00\x04\x09data 52e\x000\x0c\x02\x01\x02x\x07\x0a\x01\x00\x04\x00\x04\x00",
    b"0F\x02\x01\x02dA\x04\x04cn=a090\x1a\x04\x10member;range=0-11\x06\x04\x04cn=b0\x1b\x04\x09objectSid1\x0e\x04\x0c\x01\x01\x00\x00\x00\x00\x00\x05\x01\x02\x00\x00",
    b"0\x0f\x02\x01\x02s\x0a\x04\x08ldap://a05\x02\x01\x02e\x07\x0a\x01\x00\x04\x00\x04\x00\xa0'0%\x04\x161.2.840.113556.1.4.319\x04\x0b0\x09\x02\x01\x00\x04\x04next",
];

pub(crate) const DOVECOT: &[&[u8]] = &[
    b"VERSION\t1\t2\nMECH\tPLAIN\tplaintext\nSPID\t7\nCUID\t1\nDONE\nOK\t1\tuser=a@a.example\t\n",
    b"VERSION\t1\t2\nMECH\tPLAIN\nDONE\nFAIL\t1\tuser=a\x01tb\tcode=temp_fail\n",
];

pub(crate) const SOCKETMAP: &[&[u8]] = &[
    b"26:OK a@a.example,b@b.example,",
    b"9:NOTFOUND ,",
    b"9:TEMP down,",
    br#"@a.example, "b,\" c"@b.example <d@d.example>"#,
];

pub(crate) const POLICY_REPLIES: &[&[u8]] = &[
    b"action=DEFER_IF_PERMIT 4.2.0 Greylisted\n\n",
    b"action=PREPEND X-Greylist: delayed\n\n",
    b"action=552 5.2.2 Full\n\n",
];

pub(crate) const DMARC_REPORTS: &[&[u8]] = &[
    b"<feedback><report_metadata><org_name>b &amp; \
      c</org_name><report_id>1</report_id><date_range><begin>1</begin><end>2</end></date_range></report_metadata><policy_published><domain>a.example</domain></policy_published><record><row><source_ip>192.0.2.1</source_ip><count>3</count><policy_evaluated><dkim>pass</dkim><reason><type>other</type></reason></policy_evaluated></row><auth_results><dkim><domain>a.example</domain><result>pass</result></dkim><spf><scope>helo</scope></spf></auth_results></record></feedback>",
    b"Content-Type: text/xml\r\n\r\n<!DOCTYPE feedback [<!ENTITY a \"b\">]><feedback><![CDATA[x]]>&a;&#65;</feedback>",
    b"\x50\x4b\x03\x04\x14\x00\x00\x00\x08\x00\x00\x00\x21\x00\x3c\xd7\x4a\xfa\x0f\x00\x00\x00\x15\x00\x00\x00\x01\x00\x00\x00\x72\xb3\x49\x4b\x4d\x4d\x49\x4a\x4c\xce\xb6\xb3\xd1\x87\x33\x01\x50\x4b\x01\x02\x14\x03\x14\x00\x00\x00\x08\x00\x00\x00\x21\x00\x3c\xd7\x4a\xfa\x0f\x00\x00\x00\x15\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80\x01\x00\x00\x00\x00\x72\x50\x4b\x05\x06\x00\x00\x00\x00\x01\x00\x01\x00\x2f\x00\x00\x00\x2e\x00\x00\x00\x00\x00",
];

pub(crate) const SPOOL_FRAMES: &[&[u8]] = &[
    b"SLSEND01\0\0\0\x06\0\0\0\x04\"List\"text",
    b"SLSEND01\0\0\0\x3b\0\0\0\x09{\"Send\":{\"recipients\":[],\"reads_recipients\":true,\"dsn\":{}}}To: root\n",
];

pub(crate) const SENDMAIL_CALLS: &[&[u8]] = &[
    br#"{"Send":{"sender":"ann+x@a.example","full_name":"Ann","recipients":["root"],"reads_recipients":true,"dsn":{}}}
From: "Lee, Ann" (x) <ann@a.example>
Sender: ann
To: Doe, Pat <pat@far.example>, root+cron@localhost

text"#,
    br#"{"Send":{"sender":"ceo@a.example","recipients":["Kim <kim@far.example>"],"reads_recipients":false,"dsn":{}}}
From: =?utf-8?q?Ceo?= <ceo@a.example>
From: Scanner <>
Bcc: a,
b"#,
];
