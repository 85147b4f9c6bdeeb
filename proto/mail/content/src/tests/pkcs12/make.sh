#!/bin/sh
# Makes the PKCS #12 files of this folder. Needs openssl, libnss3-tools and Java's keytool.
# All hold the same test key of alice@law.example, with its certificate and that of its issuer.
set -eu
out=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"

new="openssl req -x509 -newkey rsa:2048 -nodes -days 36500"
$new -keyout root.key -out root.pem -subj /CN=root
$new -keyout alice.key -out alice.pem -subj /CN=alice -CA root.pem -CAkey root.key \
    -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=emailProtection \
    -addext subjectAltName=email:alice@law.example
openssl pkcs12 -export -in alice.pem -inkey alice.key -certfile root.pem -name alice \
    -passout pass:secret -out source.p12

certutil -N -d sql:. --empty-password
pk12util -i source.p12 -d sql:. -W secret
pk12util -o nss.p12 -n alice -d sql:. -W secret
keytool -importkeystore -srckeystore source.p12 -srcstorepass secret \
    -destkeystore keytool.p12 -deststorepass secret -deststoretype pkcs12
install -m 644 nss.p12 keytool.p12 "$out"
