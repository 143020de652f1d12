#!/bin/sh
# For the tests of both clients: writes ca.pem to the folder $1, with node.pem and node.key for
# 127.0.0.1. Python 3.13 and later refuse certificates that lack these extensions.
set -eu
cd "$1"
printf '[req]\ndistinguished_name = name\n[name]\n' >openssl.conf
new() {
  openssl req -config openssl.conf -x509 -days 2 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 \
    -addext subjectKeyIdentifier=hash "$@"
}
new -subj /CN=ca -keyout ca.key -out ca.pem \
  -addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign
new -subj /CN=node -keyout node.key -out node.pem -CA ca.pem -CAkey ca.key \
  -addext authorityKeyIdentifier=keyid -addext subjectAltName=IP:127.0.0.1
