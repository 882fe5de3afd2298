#!/usr/bin/env bash
# Makes a three-node cluster with the program of release f15aee9, fills it, and stops it cleanly.
#
#   fill.sh PROGRAM DIRECTORY soft|softhsm
#
# It needs jq, openssl and perl, and SoftHSM 2 for softhsm. DIRECTORY must not exist. It gets a README that describes its layout.
set -euo pipefail
umask 077

die() { echo "fill.sh: $*" >&2; exit 1; }
say() { echo "fill.sh: $*" >&2; }

[ $# = 3 ] && [[ $3 =~ ^soft(hsm)?$ ]] || die "usage: fill.sh PROGRAM DIRECTORY soft|softhsm"
release=$(realpath "$1") token=$3
mkdir "$2"
cd "$2"
mkdir n1 n2 n3 custodians identities said said/public said/history tmp

declare -A pids api
trap 'kill "${pids[@]}" 2>/dev/null || true; wait' EXIT
longest=9552h # the longest life of a client certificate
export CONCLAVE_CACERT=identities/ca.crt CONCLAVE_CERT=identities/admin.crt CONCLAVE_KEY=identities/admin.key

conclave() { "$program" --timeout 2m "$@"; }
quiet() { conclave "$@" >/dev/null 2>tmp/stderr || { set -- $?; cat tmp/stderr >&2; return "$1"; }; }
as() { CONCLAVE_CERT=identities/$1.crt CONCLAVE_KEY=identities/$1.key "${@:2}"; }

# await repeats a command until it succeeds, for two minutes at most.
await() {
	local deadline=$((SECONDS + 120))
	until "$@" >tmp/await 2>&1; do
		((SECONDS < deadline)) || die "timed out: $*: $(cat tmp/await)"
		sleep 0.2
	done
}

# holds FILTER ARGS… succeeds if a jq filter is true of a command's output.
holds() { conclave "${@:2}" -o json | jq -e "$1"; }

# supported runs a command that f15aee9 may refuse because SoftHSM lacks a mechanism.
supported() {
	quiet "$@" 2>tmp/refusal && return
	[ "$token" = softhsm ] || die "$*: $(cat tmp/refusal)"
	echo "$*: $(cat tmp/refusal)" >>said/unsupported.txt
	return 1
}

# earlier makes a copy of the program whose clock is two days behind, because a destruction takes at least a day. It changes one constant,
# which time.Now adds to the seconds since 1970. Go reads the clock without libc, so faketime has no effect on it.
earlier() {
	perl -0777 -pe 'BEGIN { ($from, $to) = map { pack "V", $_ } 2682288000, 2682288000 - 2 * 86400 } s/\Q$from/$to/g == 1 or exit 1' \
		"$release" >tmp/earlier && chmod +x tmp/earlier
}

# configure writes the nodes' files. The ports are unused and below the kernel's ephemeral range.
configure() {
	local port=$((10000 + RANDOM % 22000)) node module free
	for node in n1 n2 n3; do
		free=()
		while ((${#free[@]} < 3)); do
			port=$((port + 1))
			grep -qs ":$(printf %04X $port) " /proc/net/{tcp,udp}{,6} || free+=("127.0.0.1:$port")
		done
		api[$node]=${free[0]}
		openssl rand -hex 16 >$node/pin
		printf '%s\n' "node: $node" "datacenter: dc${node#n}" "data_dir: data" "log: {format: text}" \
			"api: {bind: '${free[0]}'}" "cluster: {bind: '${free[1]}'}" "gossip: {bind: '${free[2]}'}" >$node/node.yaml
		[ $node = n1 ] || echo "join: {token_file: join.token}" >>$node/node.yaml
		if [ "$token" = soft ]; then
			echo "hsm: {type: soft, pin: {file: pin}, soft: {argon2: {passes: 1, memory_kib: 19456, threads: 1}}}" >>$node/node.yaml
			continue
		fi
		for module in /usr/lib{,64,/*-linux-gnu}/{softhsm,pkcs11}/libsofthsm2.so ""; do [ ! -e "$module" ] || break; done
		[ -n "$module" ] || die "SoftHSM 2 is not installed (Debian: softhsm2)"
		mkdir -p $node/softhsm/tokens
		printf '%s\n' "directories.tokendir = $PWD/$node/softhsm/tokens" "objectstore.backend = file" "log.level = ERROR" \
			>$node/softhsm/softhsm2.conf
		printf '%s\n' "hsm:" "  type: pkcs11" "  pin: {file: pin}" "  pkcs11:" "    module: $module" "    token: conclave-$node" \
			"    environment: {SOFTHSM2_CONF: '$PWD/$node/softhsm/softhsm2.conf'}" >>$node/node.yaml
		openssl rand -hex 16 >$node/so-pin
		quiet hsm init --config $node/node.yaml --so-pin-file $node/so-pin
	done
	export CONCLAVE_ADDR=${api[n1]},${api[n2]},${api[n3]}
}

# start NODE [SETTING] runs a node, with one more line of configuration for this run.
start() {
	{ cat "$1/node.yaml"; echo "${2:-}"; } >"$1/run.yaml"
	"$program" server --config "$1/run.yaml" >>"$1/server.log" 2>&1 &
	pids[$1]=$!
}

stop() {
	local node
	kill "${pids[@]}"
	for node in "${!pids[@]}"; do
		wait "${pids[$node]}" || die "$node did not stop cleanly: $(tail -5 "$node/server.log")"
		rm "$node/run.yaml"
	done
	pids=()
}

admit() {
	quiet node token "$1" --out "$1/join.token"
	start "$1"
	await holds "any(.items[]; .id == \"$1\" and .voter)" node list
}

unseal() {
	local node
	await holds '[.nodes[] | select(.role != "unreachable")] | length == 3' status
	await conclave ceremony unseal --identity custodians/bob.key --identity custodians/carol.key
	for node in n1 n2 n3; do await conclave health --config $node/node.yaml --service serving; done
}

# ceremonies: the genesis is held with two nodes, so that the third needs a second version of the roster.
ceremonies() {
	local everybody name
	everybody=(--identity custodians/alice.key --identity custodians/bob.key --identity custodians/carol.key)
	echo "correct horse battery staple" >custodians/alice.passphrase
	quiet custodian new --name alice --out custodians/alice.key --passphrase-file custodians/alice.passphrase
	for name in bob carol; do quiet custodian new --name $name --out custodians/$name.key </dev/null; done
	quiet ceremony genesis --threshold 2 --custodian custodians/alice.key.pub --custodian custodians/bob.key.pub \
		--custodian custodians/carol.key.pub
	quiet ceremony genesis "${everybody[@]}" --passphrase-file custodians/alice.passphrase
	admit n3
	quiet ceremony roster --admit n3 --identity custodians/bob.key --identity custodians/carol.key
}

# record KIND KEY VERSION INPUT OUTPUT [CONTEXT] keeps a result. INPUT and OUTPUT are base64.
record() {
	printf '{"kind":"%s","key":"%s","version":%d,"input":"%s","output":"%s","context":"%s"}\n' "$1" "$2" "$3" "$4" "$5" "${6:-}" \
		>>tmp/results.jsonl
}

# use KEY [CONTEXT] uses the primary version of a key once, on the next node in turn, and records the result.
turn=0
use() {
	local key=$1 context=${2:-} facts algorithm version input output
	local -x CONCLAVE_ADDR=${api[n$((turn++ % 3 + 1))]}
	facts=$(conclave key get "$key" -o json | jq -r '"\(.algorithm) \(.primary_version)"')
	read -r algorithm version <<<"$facts"
	echo "message $turn for $key" >tmp/message
	input=$(base64 -w0 tmp/message)
	case $algorithm in
	aes-* | *-oaep)
		quiet encrypt "$key" --in tmp/message --out tmp/output ${context:+--context "$context"}
		record ciphertext "$key" "$version" "$input" "$(base64 -w0 tmp/output)" "$context"
		;;
	hmac-*)
		output=$(conclave mac "$key" --in tmp/message --field mac)
		record mac "$key" "$version" "$input" "$output"
		;;
	ecdh-*)
		if [ "$algorithm" = ecdh-p256 ]; then algorithm="EC -pkeyopt ec_paramgen_curve:P-256"; else algorithm=X25519; fi
		openssl genpkey -algorithm $algorithm | openssl pkey -pubout >tmp/peer
		quiet agree "$key" --peer tmp/peer --out tmp/output
		record agreement "$key" "$version" "$(base64 -w0 tmp/peer)" "$(base64 -w0 tmp/output)"
		;;
	ml-kem-*)
		quiet encapsulate "$key" --out tmp/capsule --key-out tmp/output
		record encapsulation "$key" "$version" "$(base64 -w0 tmp/capsule)" "$(base64 -w0 tmp/output)"
		;;
	*)
		output=$(conclave sign "$key" --in tmp/message --field signature)
		record signature "$key" "$version" "$input" "$output"
		;;
	esac
}

# used KEY ALGORITHM [FLAG…] creates a key and uses it once.
used() {
	quiet key create "$1" --algorithm "${@:2}"
	use "$1"
}

rotated() {
	quiet key rotate "$1"
	use "$@"
}

doomed() {
	quiet class create brief --min-destroy-wait 1d --rotate-every 0
	used state/destroyed aes-256-gcm --class brief
	quiet key deactivate state/destroyed --reason retired
	quiet key destroy state/destroyed --reason "no longer needed"
	used state/destroyed-compromised ecdsa-p256 --class brief
	quiet key compromise state/destroyed-compromised --reason "found in a log file"
	quiet key destroy state/destroyed-compromised --reason retired
	used state/first-destroyed aes-256-gcm --class brief
	rotated state/first-destroyed
	quiet key deactivate state/first-destroyed --version 1 --reason retired
	quiet key destroy state/first-destroyed --reason retired --version 1
}

algorithms() {
	local algorithm
	for algorithm in aes-{128,256}-gcm hmac-sha{256,384,512} ecdsa-{p256,p384,p521,secp256k1} ed25519 rsa-{2048,3072,4096}{,-oaep} \
		ecdh-{p256,x25519} ml-dsa-{44,65,87} ml-kem-768; do
		if supported key create "algorithm/$algorithm" --algorithm "$algorithm"; then use "algorithm/$algorithm"; fi
	done
}

classes() {
	quiet class create cards --description "card numbers" --algorithm aes-256-gcm --algorithm hmac-sha256 --rotate-every 30y \
		--originator-period 40y --recipient-period 50y --min-destroy-wait 30d --usage-log durable --rotate-uses 1000000
	quiet class create lasting --rotate-every 0 --export --decrypt-while-suspended
	quiet class create metered --from lasting --budget-operations 20 --budget-bytes 100000 --budget-period 365d --exact
	quiet class create guarded --from lasting --approval destroy:2 --approval export:2:security+legal --lease strict
	quiet class create second-factor --mfa
	quiet class create dropped
	quiet class delete dropped
}

# keys PREFIX makes keys of every state and kind. It runs before and after n1's snapshot, so that the snapshot and the log both hold all.
keys() {
	local p=$1 name
	used "$p/orders" aes-256-gcm --class lasting --label users=app --label team=shop --description "orders at rest" --purpose storage
	as app use "$p/orders" tenant=a
	rotated "$p/orders" tenant=b
	rotated "$p/orders"
	used "$p/releases" ecdsa-p256 --class lasting --label users=app,gone --link "replaces=algorithm/ecdsa-p256"
	rotated "$p/releases"
	as app use "$p/releases"
	quiet key update "$p/releases" --owner user/app --label stage=live --deactivate-at 2070-06-30T00:00:00Z
	quiet key rotate "$p/releases" --activate-at 2060-01-01T00:00:00Z
	used "$p/cookies" hmac-sha256 --class cards
	rotated "$p/cookies"
	used "$p/guarded" aes-256-gcm --class guarded
	used "$p/moved" aes-256-gcm --class brief
	quiet key set-class "$p/moved" cards --reason "holds card numbers"

	quiet key create "$p/pre-active" --algorithm aes-256-gcm --class lasting --activate-at 2060-01-01T00:00:00Z \
		--deactivate-at 2065-01-01T00:00:00Z
	for name in suspended resumed deactivated revoked compromised first-compromised scheduled scheduled-compromised reprieved; do
		used "$p/$name" aes-256-gcm --class lasting
	done
	quiet key suspend "$p/suspended" --reason "weekly drill"
	quiet key suspend "$p/resumed" --reason "weekly drill"
	quiet key resume "$p/resumed" --reason "false alarm"
	quiet key deactivate "$p/deactivated" --reason retired
	quiet key revoke "$p/revoked" --reason "superseded: by $p/orders"
	quiet key compromise "$p/compromised" --reason "laptop stolen"
	rotated "$p/first-compromised"
	quiet key revoke "$p/first-compromised" --version 1 --reason "key-compromise: backup lost"
	quiet key compromise "$p/scheduled-compromised" --reason "laptop stolen"
	for name in scheduled reprieved; do quiet key deactivate "$p/$name" --reason retired; done
	for name in scheduled scheduled-compromised reprieved; do quiet key destroy "$p/$name" --after 87600h --reason retired; done
	quiet key cancel-destroy "$p/reprieved" --reason "false alarm"

	if supported key import "$p/imported-aes" --algorithm aes-256-gcm --class lasting --plain-file said/imported-aes.bin; then
		use "$p/imported-aes"
	fi
	if supported key import "$p/imported-ec" --algorithm ecdsa-p256 --class lasting --plain-file said/imported-ec.pem --exportable; then
		use "$p/imported-ec"
	fi
	for name in exportable exported never-exportable; do used "$p/$name" aes-256-gcm --class lasting --exportable; done
	supported key export "$p/exported" --to tmp/recipient.pub --out "tmp/$p.wrapped" || true
	quiet key update "$p/never-exportable" --never-exportable

	for name in life period spent ahead; do quiet key create "$p/limit-$name" --algorithm hmac-sha256 --class lasting; done
	quiet key create "$p/limit-class" --algorithm hmac-sha256 --class metered
	quiet key budget "$p/limit-life" --ops 10 --bytes 10000 --exact
	quiet key budget "$p/limit-period" --ops 10 --per 8760h --exact
	quiet key budget "$p/limit-spent" --ops 3 --exact
	quiet key budget "$p/limit-ahead" --ops 1000
	for name in life period spent ahead class; do for _ in 1 2 3; do use "$p/limit-$name"; done; done
}

certificates() {
	local name
	quiet pki issue --role administrator --name operator --ttl $longest --out identities/
	for name in app gone; do quiet pki issue --role user --name $name --ttl $longest --out identities/; done
	quiet pki issue --role administrator --name former --ttl $longest --out identities/
	quiet pki revoke --role administrator --name former --reason "left the team"
}

# verdicts asks the cluster about every result again, and adds the exit code that it gives in the key's final state.
verdicts() {
	local line kind key version input output context code
	while IFS='|' read -r kind key version input output context line; do
		base64 -d <<<"$input" >tmp/input
		base64 -d <<<"$output" >tmp/output
		code=0
		case $kind in
		ciphertext) quiet decrypt "$key" --in tmp/output ${context:+--context "$context"} ;;
		mac) quiet verify-mac "$key" --in tmp/input --mac "$output" ;;
		signature) quiet verify "$key" --in tmp/input --signature "$output" ;;
		agreement) quiet agree "$key" --version "$version" --peer tmp/input ;;
		encapsulation) quiet decapsulate "$key" --version "$version" --in tmp/input ;;
		esac 2>/dev/null || code=$?
		echo "${line%\}},\"exit\":$code}"
	done < <(jq -r '[.kind, .key, .version, .input, .output, .context, tojson] | join("|")' tmp/results.jsonl) >said/results.jsonl
}

describe() {
	local key version node
	for key in $(conclave key list -o json | jq -r '.items[].name'); do conclave key get "$key" -o json; done | jq -s . >said/keys.json
	jq -r '.[] | select(.algorithm | test("^(aes|hmac)") | not) | .name as $key | .versions[] | "\($key) \(.version)"' said/keys.json |
		while read -r key version; do
			conclave key public "$key" --version "$version" >"said/public/${key//\//_}.$version.pem" 2>/dev/null ||
				rm "said/public/${key//\//_}.$version.pem"
		done
	conclave class list -o json >said/classes.json
	conclave pki list -o json >said/certificates.json
	conclave node list -o json >said/nodes.json
	conclave status -o json >said/status.json
	conclave log keys >said/log.keys
	conclave log checkpoint --out said/end.note
	conclave log export --out said/log.jsonl
	conclave log list -o json >said/events.json
	for key in early/orders late/compromised state/destroyed; do
		quiet log prove $key --out "said/history/${key//\//_}.proof.jsonl"
		conclave key history $key -o json >"said/history/${key//\//_}.json"
		conclave log verify "said/history/${key//\//_}.proof.jsonl" -o json >"said/history/${key//\//_}.verified.json"
	done
	conclave log verify said/log.jsonl --from said/middle.note -o json >said/log.verified.json
	for node in n1 n2 n3; do conclave usage list --node $node -o json >said/usage-$node.json; done
}

readme() {
	cat >README <<-'END'
		A cluster that release f15aee9 wrote and stopped cleanly. Every secret here is for tests only.

		nN/node.yaml, pin, data/   a node; with SoftHSM also softhsm/ and so-pin, which node.yaml names by absolute paths
		                           n1 has a raft snapshot, a compacted log and later entries; n2 has a recent snapshot; n3 has none
		custodians/                alice.key (with alice.passphrase), bob.key and carol.key (no passphrase); two are needed
		                           the roster has two versions, and alice has seen only the first
		identities/                ca.crt and NAME.crt, NAME.key, valid for 398 days: the administrators admin, operator and
		                           former (revoked), and the users app and gone (revoked)
		said/                      what the release printed
		  keys.json                key get of every key, as an array; late/* were made after n1's snapshot
		  classes.json, certificates.json, nodes.json, status.json, events.json (log list)
		  results.jsonl            kind, key, version, input and output (base64), context, and the exit code of checking it at the end
		                           ciphertext, mac, signature: the input is the message
		                           agreement: the input is the peer's public key; encapsulation: the input is the ciphertext
		  public/KEY.VERSION.pem   public keys
		  imported-*               the material of the imported keys
		  middle.note, end.note    checkpoints; events may follow end.note in the nodes' logs
		  middle.jsonl, log.jsonl  log exports; log.keys has the keys that sign checkpoints, log.verified.json is log verify's output
		  history/KEY.*            key history, the key's proof, and log verify's output for the proof
		  usage-nN.json            usage list; usage-nN.verified.json is usage verify's output
		  unsupported.txt          what the release refused on SoftHSM
	END
}

program=$PWD/tmp/earlier
earlier || die "cannot set back the clock of $release: it must be built for amd64"
configure
quiet init --config n1/node.yaml --out identities --ttl $longest
start n1
await conclave node list
admit n2
ceremonies
unseal
doomed
stop

say "two days later"
program=$release
snapshots="snapshot: {threshold: 8, trailing_logs: 8, interval: 1s}"
start n1 "$snapshots"
start n2 "$snapshots"
start n3
unseal
for key in destroyed destroyed-compromised first-destroyed; do
	await holds '.versions[0].state | startswith("destroyed")' key get state/$key
done
openssl rand 32 >said/imported-aes.bin
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out said/imported-ec.pem
openssl genpkey -quiet -algorithm RSA -pkeyopt rsa_keygen_bits:3072 | openssl pkey -pubout >tmp/recipient.pub
certificates
classes
keys early
algorithms
conclave log checkpoint --out said/middle.note
conclave log export --out said/middle.jsonl
await compgen -G 'n1/data/cluster/snapshots/*/state.bin'
stop

say "after n1's last snapshot"
start n1
start n2 "$snapshots"
start n3
unseal
keys late
rotated algorithm/aes-256-gcm
quiet class update cards --min-destroy-wait 60d
quiet class create late --from lasting --description "made after the snapshot"
as gone use late/releases
quiet pki revoke --role user --name gone --reason "service retired"
used late/available aes-256-gcm --class low # last: once such a key exists, a revocation after a restart waits for a minute
verdicts
describe
stop

for node in n1 n2 n3; do conclave usage verify --data-dir $node/data -o json >said/usage-$node.verified.json; done
rm -r tmp
readme
say "done: $(jq length said/keys.json) keys, $(wc -l <said/results.jsonl) results"
