#!/bin/sh
# Regenerates the keys and signatures in this directory with gpg. The tests expect the same results as gpg gives.
set -eu
cd "$(dirname "$0")"
GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill all; rm -r "$GNUPGHOME"' EXIT
gpg() { command gpg --batch --quiet --yes --pinentry-mode loopback --passphrase "" --no-emit-version "$@"; }
key() { gpg --quick-generate-key "$1 <$1@law.example>" "$2" "$3" "${4:-0}"; }
sign() { gpg --armor --local-user "$2@law.example" --output "$1.asc" "$3" content; }

printf 'Content-Type: text/plain\r\n\r\nDear court,\r\n-- \r\nAlice  ' > content
key rsa rsa2048 sign
key ed25519 ed25519 sign
key p256 nistp256 sign
for name in rsa ed25519 p256; do sign "$name" "$name" --detach-sign; done
gpg --digest-algo SHA512 --textmode --armor --local-user rsa@law.example --output rsa-text.asc --detach-sign content
gpg --digest-algo SHA1 --armor --local-user rsa@law.example --output rsa-sha1.asc --detach-sign content

key short rsa1024 sign
sign short short --detach-sign

# Signs with a subkey.
key subkey ed25519 cert
gpg --quick-add-key "$(gpg --list-keys --with-colons subkey@law.example | awk -F: '/^fpr/ {print $10; exit}')" ed25519 sign
sign subkey subkey --detach-sign

# Was valid for a year.
gpg --faked-system-time 20200101T000000 --quick-generate-key "expired <expired@law.example>" ed25519 sign 1y
gpg --faked-system-time 20200601T000000 --armor --local-user expired@law.example --output expired.asc --detach-sign content

key revoked ed25519 sign
sign revoked revoked --detach-sign
fingerprint=$(gpg --list-keys --with-colons revoked@law.example | awk -F: '/^fpr/ {print $10; exit}')
sed 's/^:---/---/' "$GNUPGHOME/openpgp-revocs.d/$fingerprint.rev" | gpg --import

printf 'Dear court,\n- no\n-- \nAlice  \n' > text
gpg --armor --local-user ed25519@law.example --output cleartext.asc --clearsign text
key clerk rsa2048 encr
gpg --armor --trust-model always --recipient clerk@law.example --output encrypted.asc --encrypt text
gpg --armor --trust-model always --recipient clerk@law.example --rfc2440 --cipher-algo 3DES --output encrypted-old.asc --encrypt text || true
gpg --armor --local-user ed25519@law.example --output packed.asc --sign text
gpg --armor --export > keys.asc
gpg --armor --export clerk@law.example > clerk.asc
for file in rsa ed25519 p256 rsa-text rsa-sha1 short subkey expired revoked; do
    printf '%s: ' "$file"
    command gpg --batch --status-fd 1 --verify "$file.asc" content 2>/dev/null | awk '/GOODSIG|EXPKEYSIG|REVKEYSIG|BADSIG|ERRSIG/ {print $2}'
done
rm text content
