#!/bin/sh
# Regenerates the OpenPGP messages in this directory: built as Thunderbird builds them, signed and encrypted by gpg.
set -eu
cd "$(dirname "$0")"
GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill all; rm -r "$GNUPGHOME"' EXIT
gpg() { command gpg --batch --quiet --yes --pinentry-mode loopback --passphrase "" --no-emit-version "$@"; }
gpg --quick-generate-key "Alice <alice@law.example>" ed25519 sign 0
gpg --quick-add-key "$(gpg --list-keys --with-colons alice | awk -F: '/^fpr/ {print $10; exit}')" cv25519 encr
gpg --armor --output alice.key --export alice

header() {
    cat <<END
Message-ID: <9f0c3a52-7d1e-4f3b-8a51-5f5a3e0b7c11@law.example>
Date: Mon, 21 Dec 2026 09:12:44 +0100
MIME-Version: 1.0
User-Agent: Mozilla Thunderbird
Content-Language: en-US
From: Alice <alice@law.example>
To: clerk@court.example
Autocrypt: addr=alice@law.example; keydata=
 xjMEZ4uF4BYJKwYBBAHaRw8BAQdAb3Jkc2Vx
END
}

cat > "$GNUPGHOME/content" <<END
Content-Type: multipart/mixed; boundary="------------d8zWq0Vx3vRk1pC2mT5nYbJe";
 protected-headers="v1"
From: Alice <alice@law.example>
To: clerk@court.example
Message-ID: <9f0c3a52-7d1e-4f3b-8a51-5f5a3e0b7c11@law.example>
Subject: Case 7

--------------d8zWq0Vx3vRk1pC2mT5nYbJe
Content-Type: text/plain; charset=UTF-8; format=flowed
Content-Transfer-Encoding: quoted-printable

Dear court,=20

-- =20
Alice

--------------d8zWq0Vx3vRk1pC2mT5nYbJe--
END
sed 's/$/\r/' "$GNUPGHOME/content" > "$GNUPGHOME/sent"
gpg --armor --local-user alice --output "$GNUPGHOME/signature" --detach-sign "$GNUPGHOME/sent"
{
    header
    cat <<END
Subject: Case 7
Content-Type: multipart/signed; micalg=pgp-sha512;
 protocol="application/pgp-signature";
 boundary="------------IxaP9uQd2gS7hLk4wE0rZtUo"

This is an OpenPGP/MIME signed message (RFC 4880 and 3156)
--------------IxaP9uQd2gS7hLk4wE0rZtUo
END
    cat "$GNUPGHOME/content"
    cat <<END

--------------IxaP9uQd2gS7hLk4wE0rZtUo
Content-Type: application/pgp-signature; name="OpenPGP_signature.asc"
Content-Description: OpenPGP digital signature
Content-Disposition: attachment; filename="OpenPGP_signature.asc"

END
    cat "$GNUPGHOME/signature"
    printf '\n--------------IxaP9uQd2gS7hLk4wE0rZtUo--\n'
} > thunderbird-signed.eml
gpg --armor --trust-model always --recipient alice --output "$GNUPGHOME/encrypted" --sign --encrypt "$GNUPGHOME/sent"
{
    header
    cat <<END
Subject: ...
Content-Type: multipart/encrypted;
 protocol="application/pgp-encrypted";
 boundary="------------0mWc5xNf8sQe1vTj6yHb3kRd"

This is an OpenPGP/MIME encrypted message (RFC 4880 and 3156)
--------------0mWc5xNf8sQe1vTj6yHb3kRd
Content-Type: application/pgp-encrypted
Content-Description: PGP/MIME version identification

Version: 1

--------------0mWc5xNf8sQe1vTj6yHb3kRd
Content-Type: application/octet-stream; name="encrypted.asc"
Content-Description: OpenPGP encrypted message
Content-Disposition: inline; filename="encrypted.asc"

END
    cat "$GNUPGHOME/encrypted"
    printf '\n--------------0mWc5xNf8sQe1vTj6yHb3kRd--\n'
} > thunderbird-encrypted.eml
