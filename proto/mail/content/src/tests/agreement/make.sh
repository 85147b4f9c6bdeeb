#!/bin/sh
# Regenerates the keys and signatures in this directory with gpg: one for each allowed algorithm, one expired and one revoked.
set -eu
cd "$(dirname "$0")"
GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill all; rm -r "$GNUPGHOME"' EXIT
gpg() { command gpg --batch --quiet --yes --pinentry-mode loopback --passphrase "" --no-emit-version "$@"; }
finish() {
    gpg --armor --output "$1.key" --export "$1@law.example"
}
sign() {
    printf 'Content-Type: text/plain\r\n\r\nDear court,\r\n-- \r\nAlice  ' |
        gpg --armor --digest-algo "$2" --local-user "$1@law.example" --output "$1.sig" --detach-sign -
}

while read -r name algorithm digest; do
    gpg --quick-generate-key "$name <$name@law.example>" "$algorithm" sign 0
    sign "$name" "$digest"
    finish "$name"
done <<END
rsa2048 rsa2048 SHA256
rsa3072 rsa3072 SHA384
rsa4096 rsa4096 SHA512
ed25519 ed25519 SHA512
p256 nistp256 SHA256
p384 nistp384 SHA384
p521 nistp521 SHA512
revoked ed25519 SHA256
END
fingerprint=$(gpg --list-keys --with-colons revoked@law.example | awk -F: '/^fpr/ {print $10; exit}')
sed 's/^:---/---/' "$GNUPGHOME/openpgp-revocs.d/$fingerprint.rev" | gpg --import
finish revoked

gpg --faked-system-time 20200101T000000 --quick-generate-key "expired <expired@law.example>" ed25519 sign 1y
printf 'Content-Type: text/plain\r\n\r\nDear court,\r\n-- \r\nAlice  ' |
    gpg --faked-system-time 20200601T000000 --armor --local-user expired@law.example --output expired.sig --detach-sign -
finish expired
