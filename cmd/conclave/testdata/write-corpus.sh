#!/usr/bin/env bash
# Has a released program write the files that users keep: write-corpus.sh PROGRAM DIRECTORY. See README.md beside this file.
# It runs one node on two loopback ports (API_PORT, CLUSTER_PORT) and needs curl, jq and openssl.
set -euo pipefail
program=$(realpath "$1") out=$(realpath -m "$2")
[ ! -e "$out" ] || { echo "$out exists, and a corpus is never regenerated" >&2; exit 1; }
conclave() { "$program" "$@"; }
until_ok() { for _ in $(seq 500); do "$@" >/dev/null 2>&1 && return; sleep 0.25; done; "$@"; }
work=$(mktemp -d) server='' plugin=''
trap 'kill $server $plugin 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"
umask 077
mkdir -p corpus/{aws,custodians,kmip,log,made,tang,wallets} backups archive

cat >n1.yaml <<EOF
node: n1
data_dir: data
api: {bind: 127.0.0.1:${API_PORT:-27443}}
cluster: {bind: 127.0.0.1:${CLUSTER_PORT:-27444}}
hsm: {pin: {file: n1.pin}, soft: {argon2: {passes: 1, memory_kib: 8192, threads: 1}}}
snapshot: {threshold: 64, trailing_logs: 16, interval: 1s}
archive: {every: 30s, directory: archive}
EOF
conclave init --config n1.yaml --out admin
start() { "$program" server --config n1.yaml 2>>server.log & server=$!; }
stop() { kill $server; wait $server; server=''; }
start
export CONCLAVE_ADDR=127.0.0.1:${API_PORT:-27443} CONCLAVE_CACERT=admin/ca.crt CONCLAVE_CERT=admin/admin.crt CONCLAVE_KEY=admin/admin.key
until_ok conclave class list

# Custodians. The file of carol has a passphrase.
echo 'the passphrase of a test' >passphrase
for name in alice bob carol; do conclave custodian new --batch --name $name --out $name.identity; done
cp alice.identity corpus/custodians/without-share.identity
all=(--batch --identity alice.identity --identity bob.identity --identity carol.identity)
words=$(conclave ceremony generate --batch --threshold 2 --custodian={alice,bob,carol}.identity.pub 2>&1 | tail -n 2 | xargs)
conclave ceremony generate "${all[@]}" --roster "$words"
conclave ceremony unseal "${all[@]}"
until_ok conclave health --config n1.yaml --service serving
conclave ceremony minutes --batch --out minutes
certified() { conclave log list --action node.certify -o json | grep -q node.certify; }
until_ok certified
conclave pki authority --out admin/ca.crt

# Keys of every algorithm, which never expire, and what each makes of one message.
conclave class create lasting --originator-period 0 --recipient-period 0 --rotate-every 0
made=corpus/made
echo 'Stored data opens whole in every later release.' >$made/message
create() { conclave key create "$1" --algorithm "${2:-$1}" --class lasting --label users=app >/dev/null; }
for key in aes-{128,256}-gcm rsa-{2048,3072,4096}-oaep; do
  create $key
  conclave encrypt $key $made/message --out $made/$key.ciphertext
done
for key in ecdsa-{p256,p384,p521,secp256k1} ed25519 rsa-{2048,3072,4096} ml-dsa-{44,65,87}; do
  create $key
  conclave sign $key $made/message --out $made/$key.signature
done
for key in hmac-sha{256,384,512}; do
  create $key
  conclave mac $key --in $made/message --field mac >$made/$key.mac
done
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 | openssl pkey -pubout >$made/ecdh-p256.peer
openssl genpkey -algorithm X25519 | openssl pkey -pubout >$made/ecdh-x25519.peer
for key in ecdh-{p256,x25519}; do
  create $key
  conclave agree $key --peer $made/$key.peer --out $made/$key.secret
done
create ml-kem-768
conclave encapsulate ml-kem-768 --out $made/ml-kem-768.encapsulated --key-out $made/ml-kem-768.secret

# The other forms of a ciphertext, all of version 1 of a key that is rotated afterwards.
create data aes-256-gcm
conclave encrypt data $made/message --context tenant=acme --context table=cards --out $made/data.context
conclave datakey data --key-out $made/data.key --out $made/data.datakey
head -c 65600 /dev/zero | conclave encrypt data --envelope --out $made/data.file # two chunks
conclave sign ecdsa-p256 $made/message --format jws >$made/ecdsa-p256.jws
https() { curl -sS --fail-with-body --cacert $CONCLAVE_CACERT "https://$CONCLAVE_ADDR/$1" "${@:2}"; }
post() { https "$1" --cert $CONCLAVE_CERT --key $CONCLAVE_KEY -H 'content-type: application/json' -d "$2"; }
transit() { post "v1/transit/$1" "$2"; }
message=$(base64 -w0 $made/message)
# Each of these files is the body of the request that opens it.
transit_encrypt() {
  transit encrypt/data "$(jq ".plaintext = \"$message\"" <<<"$2")" | jq -c "$2 + {ciphertext: .data.ciphertext}" >"$made/$1"
}
transit_encrypt bare.transit '{}'
transit_encrypt associated.transit '{"associated_data": "Y2FyZHM="}'
transit_encrypt context.transit '{"context": "YWNtZQ==", "associated_data": "Y2FyZHM="}'
"$program" kms-plugin --key data --socket kms.sock --state $made/kms.json &
plugin=$!
until_ok test -S kms.sock
# One gRPC call: an EncryptRequest with the 48 bytes of the message. The file is the EncryptResponse without its frame.
{ printf '\0\0\0\0\x32\x0a\x30'; cat $made/message; } |
  curl -sS --http2-prior-knowledge --unix-socket kms.sock -H 'content-type: application/grpc' --data-binary @- \
    http://localhost/v2.KeyManagementService/Encrypt | tail -c +6 >$made/data.kms
kill $plugin
plugin=''
conclave aws credential create --name shop --ttl 398d --out corpus/aws/lasting.credentials
conclave aws credential create --name shop --ttl 1m --out corpus/aws/expired.credentials
conclave grant shop user data
https '' --aws-sigv4 aws:amz:conclave:kms --user "$(awk '/^aws_/ {print $3}' corpus/aws/lasting.credentials | paste -sd :)" \
  -H 'content-type: application/x-amz-json-1.1' -H 'x-amz-target: TrentService.Encrypt' \
  -d "$(jq -n --arg m "$message" '{KeyId: "alias/data", Plaintext: $m, EncryptionContext: {table: "cards"}}')" |
  jq -c '{CiphertextBlob, EncryptionContext: {table: "cards"}}' >corpus/aws/decrypt.json
conclave log checkpoint --out corpus/log/earlier.checkpoint
conclave key rotate data

# Keys that must stay out of use.
for key in suspended compromised; do create $key ed25519; done
conclave key suspend suspended --reason 'for the corpus'
conclave key compromise compromised --reason 'for the corpus' --yes

# Five uses that share one usage record.
post api/v1/batch "$(jq -n --arg m "$message" '{items: [range(5) | {id: ., encrypt: {name: "aes-128-gcm", plaintext: $m}}]}')" >/dev/null

# Wallets. Each Ethereum wallet has spent 4 ether, in the longest window that the rules allow.
wallets=corpus/wallets
cat >ethereum.yaml <<EOF
period: 366d
chains: [{chain_id: 1, fees: {per_transaction: "0.02", per_period: "1"}, limits: [{asset: ETH, to: any, per_period: "10"}]}]
EOF
cat >bitcoin.yaml <<EOF
period: 366d
chains: [{fees: {per_transaction: "0.001", per_period: "0.05"}, limits: [{asset: BTC, to: any, per_period: "2"}]}]
EOF
jq -n '{chainId: 1, nonce: 0, gas: 21000, maxFeePerGas: "30000000000", maxPriorityFeePerGas: "1000000000",
  to: ("0x" + "1" * 40), value: "4000000000000000000"}' >$wallets/pay.json
wallet() { conclave wallet create "$1" --chain "$2" --rules "$2.yaml" --class lasting "${@:3}" >/dev/null; }
wallet ether ethereum
wallet ether-hd ethereum --hd
wallet taproot bitcoin --hd --script taproot
for name in ether ether-hd; do conclave wallet sign $name --transaction $wallets/pay.json >$wallets/$name.signed; done
conclave wallet address taproot --field address >$wallets/taproot.address

# KMIP objects. Each file is what a fetch returned.
object() {
  local request id
  request=$(jq -n --arg name "$1" '{folder: "kmip/db", attributes: [{name: "Name", type: 7, value: ($name | @base64)}]} + '"$2")
  id=$(post api/v1/objects "$request" | jq -r .key.id)
  post "api/v1/objects/$id:fetch" '{}' | jq -c '{id, content, secret}' >"corpus/kmip/$1.json"
}
aes='{content: {type: 2, format: 1, algorithm: 3, bits: 256, usage_mask: 12}}'
object generated "$aes"
object registered "{content: {type: 7, format: 2, secret_type: 1}, secret: \"$message\"}"
object destroyed "$aes"
post "api/v1/objects/$(jq -r .id corpus/kmip/destroyed.json):destroy" '{}' >/dev/null

# A machine's Tang keys. The request may be any other point of the curve, so it is that of the signing key.
conclave tang create db1 --class lasting >/dev/null
https tang/db1/adv >corpus/tang/advertisement.json
point() {
  jq -cj --arg alg "$1" '.payload | gsub("-"; "+") | gsub("_"; "/") | @base64d | fromjson | .keys[] | select(.alg == $alg) |
    {crv, kty, x, y}' corpus/tang/advertisement.json
}
point ES256 >corpus/tang/request.json
point ECMR | openssl dgst -sha256 -binary | basenc --base64url | tr -d '=\n' >corpus/tang/thumbprint
https "tang/db1/rec/$(cat corpus/tang/thumbprint)" --data-binary @corpus/tang/request.json >corpus/tang/reply.json

# A node that has no backup saves one when it starts. Then come an object and a key that only the increment has, and a restriction that
# only the file of restrictions has.
stop
echo 'backup: {every: 24h, directory: backups}' >>n1.yaml
start
until_ok conclave class list
conclave ceremony unseal "${all[@]}"
until_ok conclave health --config n1.yaml --service serving
saved() { find backups -name '*.backup' | grep .; }
until_ok saved
backup=$(saved)
object late "$aes"
create late aes-256-gcm
touch added
conclave encrypt late $made/message --out $made/late.ciphertext
incremented() { find backups -name '*.increment' -newer added | grep .; }
until_ok incremented
conclave key suspend ecdsa-p521 --reason 'after the backup'
until_ok test -e "${backup%.backup}.restrictions"
cp "${backup%.backup}.increment" corpus/cluster.increment
cp "$backup" corpus/cluster.backup
cp "${backup%.backup}.restrictions" corpus/cluster.restrictions

anchored() { conclave log list --action usage.anchor -o json | grep -q usage.anchor; }
until_ok anchored
conclave log export --out corpus/log/export.jsonl
conclave log checkpoint --from corpus/log/earlier.checkpoint --out corpus/log/later.checkpoint
conclave log prove data --out corpus/log/data.proof
conclave log keys >corpus/log/nodes.keys
stop

conclave log-key --config n1.yaml --out corpus/log/n1.log-key
conclave custodian paper --batch bob.identity | cat >corpus/custodians/bob.paper
conclave custodian passphrase --batch carol.identity --new-passphrase-file passphrase
cp alice.identity alice.identity.pub carol.identity passphrase minutes.json corpus/custodians
cp admin/ca.crt n1.pin corpus
tar -czf corpus/n1.tar.gz --owner 0 --group 0 --numeric-owner --exclude data/reserve data archive
mv corpus "$out"
