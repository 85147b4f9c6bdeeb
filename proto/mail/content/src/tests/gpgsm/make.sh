#!/bin/sh
# Regenerates the message in this directory: signed by gpgsm, with a certificate that is valid for 100 years.
set -eu
cd "$(dirname "$0")"
work=$(mktemp -d)
export GNUPGHOME="$work"
trap 'gpgconf --kill all; rm -r "$work"' EXIT
cat > "$work/config" <<END
[req]
distinguished_name = none
[none]
[root]
basicConstraints = critical, CA:TRUE
keyUsage = critical, keyCertSign, cRLSign
subjectKeyIdentifier = hash
[mail]
keyUsage = critical, digitalSignature
extendedKeyUsage = emailProtection
subjectAltName = email:alice@law.example
END
certify() { openssl req -x509 -new -newkey rsa:2048 -nodes -config "$work/config" -days 36500 -keyout "$work/$1.key" -out "$1.pem" -subj "/CN=$1" -extensions "$2" $3 2> /dev/null; }
certify root root ""
certify alice mail "-CA root.pem -CAkey $work/root.key"
openssl pkcs12 -export -keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1 -in alice.pem -inkey "$work/alice.key" -certfile root.pem -passout pass:x -out "$work/alice.p12"
echo allow-loopback-pinentry > "$work/gpg-agent.conf"
openssl x509 -in root.pem -noout -fingerprint -sha1 | sed 's/.*=//; s/$/ S relax/' > "$work/trustlist.txt"
gpgsm() { command gpgsm --batch --quiet --yes --disable-crl-checks --disable-dirmngr --pinentry-mode loopback --passphrase-fd 0 "$@"; }
echo x | gpgsm --import "$work/alice.p12"
echo x | gpgsm --import root.pem
printf 'Content-Type: text/plain\r\n\r\nDear court,\r\n-- \r\nAlice  ' > "$work/content"
echo x | gpgsm --armor --local-user alice@law.example --output signature.pem --detach-sign "$work/content"
gpgsm --verify signature.pem "$work/content" < /dev/null
rm alice.pem
