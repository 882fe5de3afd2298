#!/usr/bin/env bash
# Has a released program write the files that users keep: write-corpus.sh PROGRAM DIRECTORY. See README.md beside this file.
# It runs one node on two loopback ports (API_PORT, CLUSTER_PORT), and for a while a second one on the next two. It needs curl, jq,
# openssl and ssh-keygen.
set -euo pipefail
program=$(realpath "$1") out=$(realpath -m "$2")
[ ! -e "$out" ] || { echo "$out exists, and a corpus is never regenerated" >&2; exit 1; }
conclave() { "$program" "$@"; }
until_ok() { for _ in $(seq 500); do "$@" >/dev/null 2>&1 && return; sleep 0.25; done; "$@"; }
work=$(mktemp -d) server='' plugin='' second=''
trap 'kill $server $plugin $second 2>/dev/null || true; rm -rf "$work"' EXIT
cd "$work"
umask 077
mkdir -p corpus/{aws,custodians,kmip,log,made,moved,ordered,ssh,tang,wallets} backups archive

cat >n1.yaml <<EOF
node: n1
data_dir: data
api: {bind: 127.0.0.1:${API_PORT:-27443}}
cluster: {bind: 127.0.0.1:${CLUSTER_PORT:-27444}}
hsm: {pin: {file: n1.pin}, soft: {argon2: {passes: 1, memory_kib: 8192, threads: 1}}}
snapshot: {threshold: 64, trailing_logs: 16, interval: 1s}
archive: {every: 30s, directory: archive}
backup: none
EOF
conclave init --config n1.yaml --out admin
start() { "$program" server --config n1.yaml 2>>server.log & server=$!; }
stop() { kill $server; wait $server; server=''; }
start
export CONCLAVE_ADDR=127.0.0.1:${API_PORT:-27443} CONCLAVE_CACERT=admin/ca.crt CONCLAVE_CERT=admin/admin.crt CONCLAVE_KEY=admin/admin.key
until_ok conclave class list

# Custodians. The file of carol has a passphrase.
echo 'the passphrase of a test' >passphrase
for name in alice bob carol; do conclave custodian new --batch --name $name --out $name.identity --no-passphrase; done
cp alice.identity corpus/custodians/without-share.identity
all=(--batch --identity alice.identity --identity bob.identity --identity carol.identity)
words=$(conclave ceremony generate --batch --threshold 2 --custodian={alice,bob,carol}.identity.pub 2>&1 | grep -E '^( +[a-z]+){8}$' | xargs)
conclave ceremony generate "${all[@]}" --roster "$words"
conclave unseal "${all[@]}"
until_ok conclave health --config n1.yaml --service serving
conclave ceremony minutes --batch --out minutes
certified() { conclave log list --action node.certify -o json | grep -q node.certify; }
until_ok certified
conclave client-cert authority --out admin/ca.crt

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
conclave tang update db1 --from 127.0.0.0/8 >/dev/null

# Tron and Solana transactions name their sender, so these wallets come from BIP-39's first test phrase. Each pays 1.5 coins.
echo "$(printf 'abandon %.0s' {1..11})about" >$wallets/phrase
# The Tron transaction expired in 2025, so it gets the same warning on any date.
printf %s 0a0200012208010101010101010140e0fcb2f4ac335a67080112630a2d747970652e676f6f676c65617069732e636f6d2f70726f746f636f6c \
  2e5472616e73666572436f6e747261637412320a1541c8599111f29c1e1e061265b4af93ea1f274ad78a1215417e5f4552091a69125d5dfcb7b8c2659029395bdf \
  18e0c65b7080a8aff4ac33 >$wallets/tron.tx
# The header, the sender, the recipient, the System program, a block hash, and one transfer.
printf '01000103%s%064d%064d%064d%s' F036276246A75B9DE3349ED42B15E232F6518FC20F5FCD4F1D64E81F9BD258F7 11 0 22 \
  01020200010C02000000002F685900000000 | basenc -d --base16 | base64 -w0 >$wallets/solana.tx
for coin in tron:TRX solana:SOL; do
  chain=${coin%:*}
  cat >"$wallets/$chain.yaml" <<EOF
period: 366d
chains: [{fees: {per_transaction: "2", per_period: "50"}, limits: [{asset: ${coin#*:}, to: any, per_period: "2"}]}]
EOF
  conclave wallet import "$chain" --chain "$chain" --rules "$wallets/$chain.yaml" --phrase-file $wallets/phrase --class lasting >/dev/null
done

# A wallet with address lists. The recipient of denied.tx is on both of them.
cat >$wallets/listed.yaml <<EOF
period: 366d
deny_lists: [sanctions]
stop_after_refusals: 5
chains:
  - chain_id: 1
    fees: {per_transaction: "0.02", per_period: "1"}
    limits: [{asset: ETH, to: any, allow_lists: [customers], per_period: "20", per_client: "10", per_destination: "5"}]
EOF
cp $wallets/pay.json $wallets/listed.tx
jq '.nonce = 1 | .to = "0x" + "6" * 40' $wallets/pay.json >$wallets/denied.tx
jq -r .to $wallets/{listed,denied}.tx >$wallets/customers.txt
jq -r .to $wallets/denied.tx >$wallets/sanctions.txt
conclave wallet set-address-list customers --kind allow --chain ethereum --file $wallets/customers.txt
conclave wallet set-address-list sanctions --kind deny --chain ethereum --file $wallets/sanctions.txt
conclave wallet create listed --chain ethereum --rules $wallets/listed.yaml --class lasting >/dev/null
for name in tron solana listed; do
  conclave wallet sign $name --transaction $wallets/$name.tx --withdrawal-id w1 >$wallets/$name.signed
done

# A multisig wallet. The other key is the first of BIP-32's test vectors, and the custodians approve the descriptor.
wallet multisig bitcoin --script multisig
other=xpub661MyMwAqRbcFtXgS5sYJABqqG9YLmC4Q1Rdap9gSE8NqtwybGhePY2gZ29ESFjqJoCu1Rupje8YtGqsefD265TMg7usUDFdp6W1EGMcet8
echo "descriptor: 'wsh(sortedmulti(2,$(conclave wallet address multisig --xpub)/<0;1>/*,$other/<0;1>/*))'" >>bitcoin.yaml
conclave wallet set-rules multisig --rules bitcoin.yaml || [ $? -eq 5 ]
request=$(conclave request list --field items.0.id)
for name in alice bob; do conclave request approve "$request" --identity $name.identity >/dev/null; done
conclave wallet set-rules multisig --rules bitcoin.yaml >/dev/null
conclave wallet address multisig --field address >$wallets/multisig.address

# An object that keeps its identifier from another KMIP server. Each ciphertext is the body of the request that opens it.
jq -nc --arg secret "$(openssl rand -hex 32)" \
  '{id: "moved-1", $secret, type: "symmetric-key", state: "active", attributes: [{name: "Name", value: "moved"}]}' >corpus/kmip/import.json
conclave kmip folder kmip/nas --unique-names
conclave kmip import corpus/kmip/import.json --folder kmip/nas
for mode in cbc:1 gcm:9; do
  post api/v1/objects/kmip/nas/moved-1:encrypt "{\"mode\": ${mode#*:}, \"data\": \"$message\"}" |
    jq -c "{mode: ${mode#*:}, data, iv}" >"corpus/kmip/${mode%:*}.ciphertext"
done

# Refused signatures, a decoy that was used, a copy for a cloud, and settings of feature level 3.
create refused ed25519
conclave sign refused $made/message --out $made/refused.sig
conclave key revoke refused --reason key-compromise --refuse-signatures --yes >/dev/null
create bait aes-256-gcm
conclave key update bait --decoy >/dev/null
conclave encrypt bait $made/message >/dev/null
conclave key create copied --algorithm aes-256-gcm --class lasting --exportable >/dev/null
openssl genpkey -quiet -algorithm RSA -pkeyopt rsa_keygen_bits:3072 | openssl pkey -pubout -outform DER >cloud.der
conclave key export copied --for aws --to cloud.der --fingerprint "$(sha256sum cloud.der | cut -c -64)" --out cloud.bin \
  --destination arn:aws:kms:eu-west-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab
post v1/sys/mounts/shop '{"type": "transit", "options": {"class": "lasting"}}'
jq '{keys: [. + {kid: "1"}]}' corpus/tang/request.json >jwks.json
conclave provider add k8s --preset kubernetes --issuer "https://$CONCLAVE_ADDR" --audience conclave --jwks-file jwks.json
conclave passkey address https://vault.example.com

# Feature level 4: two destructions in a class that protects versions in use. A call holds one, and the other has an override.
conclave class create protected --originator-period 0 --recipient-period 0 --rotate-every 0 --protect-in-use 90d
for key in held overridden; do conclave key create $key --algorithm hmac-sha256 --class protected >/dev/null; done
conclave mac overridden --in $made/message >/dev/null
for key in held overridden; do
  conclave key rotate $key >/dev/null
  conclave key deactivate $key --version 1 --reason 'for the corpus' >/dev/null
done
conclave key destroy overridden --version 1 --after 3650d --override-in-use --reason 'for the corpus' >/dev/null
conclave key destroy held --version 1 >/dev/null
conclave verify-mac held --version 1 --in $made/message --mac "$(cat $made/hmac-sha256.mac)" || [ $? -eq 8 ]
held() { conclave key show held -o json | grep '"destruction_held_for":"asked"'; }
until_ok held

# A copy in the form that 0.5 added, a key set that verifiers keep, and the callers that the usage summary names.
conclave key export copied --for aws --form rsa-oaep-sha1 --to cloud.der --fingerprint "$(sha256sum cloud.der | cut -c -64)" \
  --out sha1.bin --destination arn:aws:kms:eu-west-2:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab
conclave key public ecdsa-p256 --jwks >$made/ecdsa-p256.jwks
conclave key dependants data --version 1 -o json >corpus/log/data.dependants

# Feature level 5: each key below life/ is named after what happened to its first version.
conclave class create automatic --originator-period 0 --recipient-period 0 --rotate-every 3650d --publish-before 2d \
  --data-lifetime 3600d --protect-in-use 30d --auto-destroy 3500d
conclave key create life/written --algorithm aes-256-gcm --class automatic >/dev/null
for key in signed-off withdrawn used retired spared; do create life/$key aes-256-gcm; done
conclave encrypt life/used $made/message --out used.ciphertext
conclave bulk rotate --prefix life/ --yes >/dev/null
for key in signed-off withdrawn used retired; do conclave key sign-off life/$key --below 2 --reason 'for the corpus' >/dev/null; done
conclave key sign-off life/withdrawn --withdraw --reason 'for the corpus' >/dev/null
conclave bulk retire --prefix life/retired --finished --destroy --reason 'for the corpus' --yes >/dev/null
conclave key deactivate life/spared --version 1 --reason 'for the corpus' >/dev/null
conclave key destroy life/spared --version 1 --unneeded >/dev/null
conclave key cancel-destroy life/spared --version 1 --reason 'for the corpus' >/dev/null
conclave decrypt life/used used.ciphertext >/dev/null
conclave encrypt life/written $made/message --version 1 >/dev/null
withdrawn() { conclave key show life/used -o json | grep '"withdrawn_for":"used"'; }
written() { conclave key dependants life/written --version 1 -o json | grep '"late_write_at":"'; }
until_ok withdrawn
until_ok written
conclave client-cert issue --role user --name retirer >/dev/null
conclave grant retirer sign-off,usage life
conclave export --policy --folder life >corpus/folder-policy.yaml

# An intermediate CA that renews itself, and a Solana transfer of nothing with one reference account.
conclave ca create pki/root --subject CN=Root --class lasting >/dev/null
conclave ca create pki/servers --parent pki/root --subject CN=Servers --class lasting --life 1000d --auto-renew >/dev/null
printf '01000204%s%064d%064d%064d%064d%s' F036276246A75B9DE3349ED42B15E232F6518FC20F5FCD4F1D64E81F9BD258F7 11 33 0 22 \
  0103030001020C020000000000000000000000 | basenc -d --base16 | base64 -w0 >reference.tx
conclave wallet sign solana --transaction reference.tx --withdrawal-id w2 >/dev/null

# Feature level 6. The keys below life/ are kept by now for a call, a withdrawal and a cancellation. These have the other evidence.
for key in named rewrapped; do create evidence/$key aes-256-gcm; done
create evidence/searched hmac-sha256
conclave encrypt evidence/rewrapped $made/message --out moved.ciphertext
conclave bulk rotate --prefix evidence/ --yes >/dev/null
conclave key sign-off evidence/named --version 1 --reason 'for the corpus' >/dev/null
conclave rewrap evidence/rewrapped moved.ciphertext --out moved.ciphertext
conclave key sign-off evidence/searched --below 2 --reason 'for the corpus' >/dev/null
conclave key suspend evidence/searched --version 1 --reason 'for the corpus' >/dev/null
conclave verify-mac evidence/searched --in $made/message --mac "$(cat $made/hmac-sha256.mac)" || true
searched() { conclave key show evidence/searched -o json | grep '"withdrawn_for":"searched"'; }
until_ok searched

# A deactivated ECDH version that still opens its data, a CA that its revocation has stopped, and one whose next version waits.
create ecdh-deactivated ecdh-p256
conclave agree ecdh-deactivated --peer $made/ecdh-p256.peer --out $made/ecdh-deactivated.secret
conclave key deactivate ecdh-deactivated --reason 'for the corpus' >/dev/null
for name in stopped waiting; do
  conclave ca create pki/$name --parent pki/root --subject CN=$name --class lasting --life 1000d >/dev/null
done
conclave ca chain pki/stopped --out stopped.crt
conclave ca revoke pki/root --certificate stopped.crt --cause cessation-of-operation --reason 'for the corpus' >/dev/null
conclave key rotate pki/waiting >/dev/null
conclave ca create pki/waiting --parent pki/root --publish-before 900d >/dev/null

# Feature level 7: two destructions that a person orders in a class without protect_in_use. A call holds one, and the other waits.
for key in held waiting; do
  create ordered/$key aes-256-gcm
  conclave encrypt ordered/$key $made/message --out corpus/ordered/$key.ciphertext
  conclave key rotate ordered/$key >/dev/null
  conclave key deactivate ordered/$key --version 1 --reason 'for the corpus' >/dev/null
done
conclave key destroy ordered/held --version 1 --unneeded >/dev/null
conclave key destroy ordered/waiting --version 1 --unneeded --after 3650d >/dev/null
conclave decrypt ordered/held corpus/ordered/held.ciphertext || [ $? -eq 8 ]
order_held() { conclave key show ordered/held -o json | grep '"destruction_held_for":"asked"'; }
until_ok order_held

# A folder whose retirement has reached all its keys. A call then takes one version out of it.
retire() {
  post api/v1/keys:retire "$(jq -n --arg folder "$1" \
    '{$folder, replaced_before: (now | todate), destroy_from: (now + 3600 * 86400 | todate), reason: "for the corpus"}')"
}
for key in idle called; do create retired/$key aes-256-gcm; done
conclave encrypt retired/called $made/message --out called.ciphertext
conclave bulk rotate --prefix retired/ --yes >/dev/null
sleep 2 # retire rounds the time down to a second, which must be after the rotations
retirement=$(retire retired | jq -r .id)
reached() { https "api/v1/keys:retirement?id=$retirement" --cert $CONCLAVE_CERT --key $CONCLAVE_KEY | jq -e '.state == "done"'; }
until_ok reached
conclave decrypt retired/called called.ciphertext >/dev/null
called() { conclave key show retired/called -o json | grep '"withdrawn_for":"used"'; }
until_ok called

# Moved keys. The API stands in for key import --from-vault, which needs another vault and leaves no version unproved.
# move KEY ALGORITHM VERSION [NEXT] imports new material from the file "secret" as that version.
move() {
  local import_key
  openssl rand -out secret 32
  import_key=$(post api/v1/import-keys "$(jq -n --arg name "$1" --arg algorithm "$2" '{$name, $algorithm, form: "ecdh"}')")
  jq -r .public_key <<<"$import_key" >import.pem
  rm -f wrapped
  conclave key wrap-for-import --to import.pem --in secret --out wrapped --fingerprint "$(jq -r .fingerprint <<<"$import_key")"
  post api/v1/keys:import "$(jq --arg wrapped "$(base64 -w0 wrapped)" --argjson version "$3" --argjson next "${4:-false}" \
    '{import_key: .id, $wrapped, key: {name, algorithm, class: "lasting"}, next_version: $next, source_version: $version,
      source: ("https://vault.example.com/transit/keys/" + .name)}' <<<"$import_key")" >/dev/null
}
prove() { post "api/v1/keys/$1:record-proof" "{\"version\": $2, \"passed\": $3, \"witness\": \"witness of $2\"}" >/dev/null; }
# Version 1 is trimmed, 2 has passed its proof, 3 has failed it, and 4 is unproved. OpenSSL gives the answers of the source.
source_mac() { openssl dgst -sha256 -mac hmac -macopt "hexkey:$(basenc --base16 -w0 secret)" -binary | base64 -w0; }
move moved/trial hmac-sha256 2
source_mac <$made/message >corpus/moved/2.mac
prove moved/trial 2 true
move moved/trial hmac-sha256 3 true
prove moved/trial 3 false
move moved/trial hmac-sha256 4 true
source_mac <$made/message >corpus/moved/4.mac
printf 'conclave move sample' | source_mac >corpus/moved/4.answer
move moved/complete aes-256-gcm 1
prove moved/complete 1 true
post api/v1/keys/moved/complete:complete-move '{}' >/dev/null

# An imported SSH CA. Each certificate is named after the way in which it is revoked. The imported version is then replaced.
ssh-keygen -q -t ed25519 -N '' -C '' -f ssh-ca
for holder in valid:1 former-krl:2 serial:3 key-id:0 compromised:4; do
  name=${holder%:*}
  ssh-keygen -q -t ed25519 -N '' -C '' -f "$name"
  ssh-keygen -q -s ssh-ca -I "$name" -n deploy -z "${holder#*:}" "$name.pub"
done
ssh-keygen -q -k -f former.krl former-krl-cert.pub
conclave ca import ssh/users --issues ssh --plain-file ssh-ca --crl former.krl --class lasting >/dev/null
conclave ca revoke ssh/users 3 --imported-version 1 --reason 'for the corpus' --yes >/dev/null
conclave ca revoke ssh/users --certificate key-id-cert.pub --reason 'for the corpus' --yes >/dev/null
conclave ca revoke ssh/users --certificate compromised-cert.pub --cause key-compromise --reason 'for the corpus' --yes >/dev/null
# The cluster has never seen this certificate, so only the ban of its key revokes it.
cp compromised.pub same-key.pub
ssh-keygen -q -s ssh-ca -I same-key -n deploy -z 5 same-key.pub
conclave key rotate ssh/users >/dev/null
conclave key deactivate ssh/users --version 1 --reason 'for the corpus' --yes >/dev/null
cp ssh-ca.pub ./*-cert.pub corpus/ssh
conclave ca ssh-trust ssh/users --dir trust
for name in former-krl serial key-id compromised same-key; do
  { ssh-keygen -Q -f trust/revoked.krl $name-cert.pub || true; } | grep REVOKED
done
ssh-keygen -Q -f trust/revoked.krl valid-cert.pub

# A second node uses a key, and hands its usage summary over when it is removed.
cat >n2.yaml <<EOF
node: n2
data_dir: n2
api: {bind: 127.0.0.1:$((${API_PORT:-27443} + 2))}
cluster: {bind: 127.0.0.1:$((${CLUSTER_PORT:-27444} + 2))}
hsm: {pin: {file: n2.pin}, soft: {argon2: {passes: 1, memory_kib: 8192, threads: 1}}}
join: {token_file: n2.token}
EOF
conclave node token n2 --out n2.token
"$program" server --config n2.yaml 2>>n2.log &
second=$!
admit() { conclave ceremony roster "${all[@]}" --admit n2 --key "$(conclave health --config n2.yaml --field fingerprint)"; }
until_ok admit
conclave unseal "${all[@]}"
until_ok conclave health --config n2.yaml --service serving
create inherited hmac-sha256
CONCLAVE_ADDR=127.0.0.1:$((${API_PORT:-27443} + 2)) conclave mac inherited --in $made/message >/dev/null
conclave ceremony roster "${all[@]}" --leave-out n2
conclave node remove n2 --reason 'for the corpus'
kill $second 2>/dev/null || true # a removed node may have stopped by itself
second=''
ls data/usage/summary-*.db >/dev/null

# A node reports once a minute where credentials were used.
reported() { conclave report calendar --within 400d -o json | jq -e '.items[] | select(.name == "admin") | .last_used_at'; }
until_ok reported

# A node that has no backup saves one when it starts. Then come a class, an object and a key that only the increment has, and a
# restriction that only the file of restrictions has.
stop
sed -i 's/^backup: none$/backup: {every: 24h, directory: backups}/' n1.yaml
# The backup has a webhook's proxy among the settings. Nothing listens at the removed node's address, so no message leaves.
echo https://chat.invalid >chat.url
echo "webhooks: [{name: chat, format: chat, url_file: chat.url, proxy: 'http://127.0.0.1:$((${API_PORT:-27443} + 2))'}]" >>n1.yaml
start
until_ok conclave class list
conclave unseal "${all[@]}"
until_ok conclave health --config n1.yaml --service serving
saved() { find backups -name '*.backup' | grep .; }
until_ok saved
backup=$(saved)
conclave class create late --protect-in-use 30d
conclave export --policy >corpus/policy.yaml
object late "$aes"
create late aes-256-gcm
touch added
conclave encrypt late $made/message --out $made/late.ciphertext
incremented() { find backups -name '*.increment' -newer added | grep .; }
until_ok incremented
touch restricted # the new class may have caused an earlier file
conclave key suspend ecdsa-p521 --reason 'after the backup'
until_ok test "${backup%.backup}.restrictions" -nt restricted
cp "${backup%.backup}.increment" corpus/cluster.increment
cp "$backup" corpus/cluster.backup
cp "${backup%.backup}.restrictions" corpus/cluster.restrictions

anchored() { conclave log list --action usage.anchor -o json | grep -q usage.anchor; }
until_ok anchored
conclave log export --out corpus/log/export.jsonl
conclave log checkpoint --from corpus/log/earlier.checkpoint --out corpus/log/later.checkpoint
conclave log prove data --out corpus/log/data.proof
conclave log keys >corpus/log/nodes.keys

# The node stops in the middle of a folder's retirement. One log entry takes keys with up to 256 versions in all, so each of these keys
# needs an entry of its own. Trimmed versions are the smallest that count.
for key in retiring/{01..24}; do
  move $key aes-256-gcm 128
  prove $key 128 true
  post "api/v1/keys/$key:complete-move" '{}' >/dev/null
done
conclave key allow-rotation --prefix retiring/ --source-gone --yes >/dev/null
conclave bulk rotate --prefix retiring/ --yes >/dev/null
sleep 2
retire retiring >retiring.json
sleep 0.03 # an entry takes about 10 ms, and the result is checked below
stop
jq -r .id retiring.json >corpus/log/retirement.id

conclave log-key --config n1.yaml --out corpus/log/n1.log-key
retired=$(conclave log list --data-dir data --log-key corpus/log/n1.log-key --action key.sign-off --csv |
  grep -c 'folder=retiring ' || true)
((retired > 0 && retired <= 20)) || { echo "the node stopped after $retired of 24 keys of the retirement; run this again" >&2; exit 1; }
conclave custodian paper --batch bob.identity | cat >corpus/custodians/bob.paper
conclave custodian passphrase --batch carol.identity --new-passphrase-file passphrase
cp alice.identity alice.identity.pub carol.identity passphrase minutes.json corpus/custodians
cp admin/ca.crt n1.pin corpus
tar -czf corpus/n1.tar.gz --owner 0 --group 0 --numeric-owner --exclude data/reserve data archive
mv corpus "$out"
