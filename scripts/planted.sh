#!/usr/bin/env bash
# Shows that our checks can fail: plants faults in the program, and requires that the check for each one catches it.
# The checkout is never changed, and the product has no tag or flag that turns a rule off.
#
#   ./scripts/planted.sh campaign [FLAG…]   five rules of revocation and audit are removed; the flags go to the campaign of processes
#   ./scripts/planted.sh compatibility      an event text, a documented flag, a documented output and a protobuf field are changed
#   ./scripts/planted.sh raft               the guard against two leaders in one term is removed
#   ./scripts/planted.sh retirement         callers, an alert or a warning are left out, and a caller is invented
#   ./scripts/planted.sh stored [FLAG…]     versions with data count as finished, or finished ones stay; the flags go to the test
#   ./scripts/planted.sh rollover [FLAG…]   automatic steps come too early or never, or revocations are lost; the flags go to the test
#   ./scripts/planted.sh expiry [FLAG…]     dates pass without an alert, or healthy clients cause one; the flags go to the test
#   ./scripts/planted.sh check              only checks that each fault can still be planted
#   ./scripts/planted.sh build DIR          only builds the campaign's programs, in DIR
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

work=$(mktemp -d -t conclave-planted-XXXXXX)
trap 'rm -rf "$work"' EXIT

# edit FILE SED… changes the copy of FILE in $work/edited. Each expression must change something.
edit() {
  local file=$1 copy=$work/edited/$1 expression
  [ -e "$copy" ] || install -D -m 0644 "$file" "$copy"
  for expression in "${@:2}"; do
    sed -E -i.before "$expression" "$copy"
    ! cmp -s "$copy" "$copy.before" || { echo "a fault can no longer be planted: nothing in $file matches $expression" >&2; exit 2; }
    rm "$copy.before"
  done
}

# One build holds all of the campaign's faults. The name of the program's file turns one of them on.
faults=(no-lease-check no-second-check no-batch-check no-durable-record)

remove_rules() {
  edit cluster/lease/holder.go \
    's/^func \(l Lease\) Valid\(\) bool \{ return/& planted == "no-lease-check" ||/' \
    's/^func \(l Lease\) ValidSurely\(\) bool \{$/& if planted == "no-lease-check" { return true }/'
  # The guard checks again after the HSM, and the pipeline once more as the reply is written. Either hides the loss of the other.
  edit vault/guard/check.go 's/^func \(g \*Guard\) checkAgain\(.*\{$/& if planted == "no-second-check" { return first, nil }/'
  edit transport/pipeline/exit.go 's/^func \(c \*call\) Leaves\(.*\{$/& if planted == "no-second-check" { return }/'
  # Only uses that share a record lose both checks, so only a batch can show it.
  edit vault/guard/release.go \
    's/^\t\tg\.leaves\(ctx, req, v\)$/if planted != "no-batch-check" || req.count == 0 { & }/' \
    's/^\tv, err := g\.checkAgain\(ctx, req, first\)$/if planted == "no-batch-check" \&\& req.count > 0 { return first, nil }; &/'
  edit vault/audit/usage/log.go 's/^\tdone := l\.doneOf\(e\.Sequence\)$/if planted == "no-durable-record" { return nil }; &/'
  # A new leader waits only for short leases, whatever earlier leaders have granted.
  edit cluster/lease/length.go 's/^\tt\.lengths = l$/&; if planted == "own-lease-length" { return }/'
}

# Heartbeats bypass raft's main loop again. The campaign's faults almost never order the messages as this needs, so a staged test does.
allow_two_leaders() {
  edit cluster/rafttransport.go \
    's/^(func .* SetHeartbeatHandler\()(func\(raft\.RPC\)\)) \{\}$/\1h \2 { t.NetworkTransport.SetHeartbeatHandler(h) }/' \
    's/^\tt\.NetworkTransport\.SetHeartbeatHandler\(func/\t_ = (func/'
}

break_promises() {
  edit fsm/certificates.go 's/" not_after="/" until="/'
  edit cmd/internal/commands/keys/key.go 's/"due-within"/"due-in"/'
  edit transport/advice/logline/line.go 's/"in force everywhere"/"complete"/'
  edit transport/vaultpb/vault.proto '/^message SignReply /,/^}/{ /uint64 index = 7;/d }'
}

misinform_officers() {
  edit vault/uses/callers.go \
    's/^\t\tif v := versions\[id\.of\]; /if planted == "rare-caller-omitted" \&\& time.Since(c.Last) > 90*24*time.Hour { continue }; &/' \
    's/^\tmembers = slices\.DeleteFunc\(members, func\(n nodeSummary\)/if planted == "node-omitted" { members = members[:1] }; &/' \
    's/^\t\t\tversions\[id\.of\] = v$/&; if planted == "caller-invented" { id.of.Version++; v = versions[id.of]; v.Callers = append(v.Callers, c); & }/'
  edit vault/health/alert/dates.go \
    's/^\tfor name, entries := range announced \{$/& if planted == "alert-omitted" \&\& name == calendar.DecryptionEnding { continue }/'
  edit cmd/internal/commands/keys/keychange.go \
    's/^\t+impact\.Say\(e, .*\)$/if planted == "warning-too-late" { defer & } else { & }/'
}

# The first faults destroy data, and the others keep finished versions.
harmful=(silence-finishes lifetime-covers-all late-write-ignored use-ignored attempt-ignored restore-keeps-sign-offs withdrawal-not-replayed)
obstructive=(sign-off-ignored lifetime-ignored gap-blocks destruction-always-held)

misjudge_versions() {
  edit fsm/finished.go \
    's/^\tcase k\.hasLifetime\(class, v\)/& \&\& planted != "lifetime-ignored"/' \
    's/^\tcase v\.Spared:$/case planted == "silence-finishes" \&\& class.DataLifetime == 0: f = Finish{ByDataLifetime, k.lastWrite(v).Add(180 * 24 * MinPeriod)}; &/' \
    's/^func \(k \*Key\) ShowsWrites\(.*\{$/& if planted == "lifetime-covers-all" { return true }/' \
    's/^\tif v\.SignedOff\(\) &&/& planted != "sign-off-ignored" \&\&/'
  edit fsm/fate.go \
    's/^func \(k \*Key\) applyReport\(.*\{$/& if planted == "late-write-ignored" \&\& used.WroteAt != 0 { return }/' \
    's/^\tcase wasSignedOff && used\.At\.After\(cmp\.Or\(v\.SignOff\.Since, v\.SignOff\.At\)\)/& \&\& planted != "use-ignored"/' \
    's/^\tcase wasSignedOff && used\.Asked:$/& if planted == "attempt-ignored" { return true }/' \
    's/^func \(x \*execution\) withdrawAllSignOffs\(\) \{$/& if planted == "restore-keeps-sign-offs" { return }/' \
    's/^\tcase (v\.DestroyIfFinished && !s\.Finish)/case planted == "destruction-always-held" || \1/'
  edit fsm/faterestore.go \
    's/^func \(\w+ lostEvidence\) replay\(.*\{$/& if planted == "withdrawal-not-replayed" { return Taken{} }/'
  edit cmd/internal/commands/keys/retirechoice.go 's/^\t\tcase dependence\.Gap:/& if planted == "gap-blocks" { return false }/'
}

mistime_steps() {
  edit fsm/rollover.go \
    's/^func \(k Key\) publishSuccessor\(.*\{$/& if planted == "short-publication" { wait = time.Hour }/' \
    's/^func \(k \*Key\) RollsOver\(.*\{$/& if planted == "never-rotated" { return false }/' \
    's/^func \(k \*Key\) needsUnpublishing\(.*\{$/& if planted == "never-withdrawn" { return false }/' \
    's/lost\.Before\(v\.CreatedAt\)/(& || planted == "first-restore-forgotten" \&\& replaced.Before(lost))/'
  edit fsm/steps.go 's/^func \(s Schedule\) AwaitsRotation\(.*\{$/& if planted == "end-before-rotation" { return false }/'
  edit fsm/autodestroy.go \
    's/^func \(k \*Key\) mayRetire\(.*\{$/& if planted == "never-destroyed" { return false }/' \
    's/^\tx\.state\.ledger\.PeriodsSince = .*$/if planted != "period-not-restarted" { & }/'
  edit fsm/renewalorder.go 's/^\t+x\.restartPublication\(.*\)$/if planted != "seal-ignored" { & }/'
  edit vault/outages.go 's/^\tif !unreported/& || planted == "outage-ignored"/'
  edit vault/issuer/crl.go 's/; ok /\; ok \&\& (planted != "old-revocations-omitted" || c.Version == i.Record.Primary) /'
}

misreport_dates() {
  edit vault/health/calendar/credentials.go \
    's/^\tnear := w\.near\(e\.At, notice\)$/& \&\& planted != "only-max-ttl-read"/' \
    's/(len\(holders\) > 0)( \|\| !w\.hasFresh)/\1 \&\& planted != "namesake-hides"\2/' \
    's/^func \(w watched\) alertAfter\(.*\{$/& if planted == "cleared-at-expiry" { return "" }/' \
    's/^\tif w\.margin != 0/& \&\& planted != "late-renewal-warns"/' \
    's/^\t\tmoved := hasNext/& \&\& (planted != "replacement-ignored" || w.Token == nil)/'
  edit vault/health/calendar/keys.go \
    's/schedule\.NeverUsed\(k, \*v\)/& \&\& planted != "unused-version-warns"/' \
    's/^\tcase l\.Lapsed\(k\) && called/& \&\& planted != "stopped-key-forgotten"/'
  edit vault/health/calendar/list.go \
    's/^func \(q Query\) chooses\(.*\{$/& if planted == "entry-omitted" \&\& e.Kind == Token { return false }/'
  edit vault/health/alert/dates.go 's/^\tif !r\.repeats/& || planted == "only-first-name-sent"/'
}

# overlay has the edited files compiled in place of the checkout's, so that all packages below them come from the build cache.
overlay() {
  local file
  for file in $(cd "$work/edited" && find . -name '*.go'); do
    cat >"$work/edited/${file%/*}/planted.go" <<GO
$(grep -m 1 '^package ' "$file")
import ("os"; "path/filepath")
var planted = func() string { path, _ := os.Executable(); return filepath.Base(path) }()
GO
  done
  (cd "$work/edited" && find . -name '*.go' -printf '%P\n') |
    awk -v from="$PWD" -v to="$work/edited" '
      { printf "%s\"%s/%s\": \"%s/%s\"", NR == 1 ? "{\"Replace\": {" : ", ", from, $0, to, $0 } END { print "}}" }' >"$work/overlay.json"
}

# build DIR
build() {
  local name
  remove_rules
  overlay
  go build -overlay "$work/overlay.json" -o "$1/conclave" ./cmd/conclave
  for name in "${faults[@]}"; do ln -f "$1/conclave" "$1/$name"; done
}

missed=0

# fails COMMAND… runs a check that must exit with 1, and keeps its output for `caught`.
fails() {
  local start=$SECONDS
  status=0
  "$@" >"$work/log" 2>&1 || status=$?
  took=$((SECONDS - start))
}

# caught NAME PATTERN: a check that failed for another reason has not caught the fault.
caught() {
  if [ "$status" -eq 1 ] && grep -m 1 -E "$2" "$work/log"; then
    echo "planted: $1: caught in $took s"
  else
    cat "$work/log"
    echo "planted: $1: NOT CAUGHT (exit $status)"
    missed=1
  fi
}

# attack NAME FAULT FLAG…
attack() {
  fails "$work/chaos" -binary "$work/$1" -dir "$work/$1.run" -calm 10 -only "$2" -until-violation -length 2m "${@:3}"
  caught "$1" '^violations: [1-9]'
}

# simulate NAME KIND runs one kind of the campaign in virtual time. Not every seed loses a leader while the fault matters.
simulate() {
  local test=TestNothingIsReleasedAgainstAnAcknowledgedRestriction seed
  go test -vet=off -c -overlay "$work/overlay.json" -o "$work/$1" ./cmd/internal/node
  for seed in {1..10}; do
    fails "$work/$1" -test.run "^$test\$/^$2\$" -seed "$seed"
    [ "$status" -eq 0 ] || break
  done
  caught "$1" 'released a result .* against the restriction'
}

# retire NAME PATTERN runs the three years of retirements.
retire() {
  ln "$work/node.test" "$work/$1"
  fails "$work/$1" -test.run '^TestNobodyLosesAKeyUnannounced$'
  caught "$1" "$2"
}

# store NAME PATTERN FLAG… runs the year of stored data.
store() {
  ln "$work/node.test" "$work/$1"
  fails "$work/$1" -test.run '^TestOnlyFinishedVersionsAreDestroyed$' "${@:3}"
  caught "$1" "$2"
}

# roll NAME PATTERN FLAG… runs the years without an officer.
roll() {
  ln "$work/node.test" "$work/$1"
  fails "$work/$1" -test.run '^TestKeysReplaceThemselves$' -one-node "${@:3}"
  caught "$1" "day [0-9]+: ($2): "
}

# expire NAME PATTERN FLAG… runs the year of expiring credentials and keys.
expire() {
  ln "$work/node.test" "$work/$1"
  fails "$work/$1" -test.run '^TestNothingExpiresBySurprise$/^a_year$' "${@:3}"
  caught "$1" "day [0-9]+: $2: "
}

case ${1:-} in
  campaign)
    build "$work"
    go build -o "$work/chaos" ./cmd/e2e/chaos
    attack no-lease-check "a node cut" "${@:2}"
    attack no-second-check "a node paused at work" "${@:2}"
    attack no-batch-check "a node paused at work" "${@:2}"
    attack no-durable-record "a node killed" "${@:2}"
    simulate own-lease-length unequal_settings
    ;;
  raft)
    allow_two_leaders
    echo "{\"Replace\": {\"$PWD/cluster/rafttransport.go\": \"$work/edited/cluster/rafttransport.go\"}}" >"$work/overlay.json"
    fails go test -vet=off -overlay "$work/overlay.json" -count 1 -run '^TestATermHasOneLeader$' ./cluster
    caught two-leaders 'two leaders in term'
    ;;
  retirement)
    misinform_officers
    overlay
    go test -vet=off -c -overlay "$work/overlay.json" -o "$work/node.test" ./cmd/internal/node
    retire rare-caller-omitted 'unannounced \('
    retire node-omitted 'unannounced \('
    retire alert-omitted 'unannounced \(end of recipient period\)'
    retire warning-too-late 'unannounced \((deactivate|revoke|destroy)'
    retire caller-invented 'is named, and never used'
    ;;
  stored)
    misjudge_versions
    overlay
    go test -vet=off -c -overlay "$work/overlay.json" -o "$work/node.test" ./cmd/internal/node
    for name in "${harmful[@]}"; do store "$name" 'harm: |data is lost: ' "${@:2}"; done
    for name in "${obstructive[@]}"; do store "$name" 'left behind: ' "${@:2}"; done
    ;;
  rollover)
    mistime_steps
    overlay
    go test -vet=off -c -overlay "$work/overlay.json" -o "$work/node.test" ./cmd/internal/node
    for name in short-publication outage-ignored seal-ignored first-restore-forgotten; do roll "$name" refused "${@:2}"; done
    roll old-revocations-omitted accepted "${@:2}"
    roll end-before-rotation stopped "${@:2}"
    roll period-not-restarted harm "${@:2}"
    roll never-rotated 'not rotated' "${@:2}"
    roll never-withdrawn 'not withdrawn' "${@:2}"
    roll never-destroyed 'left behind' "${@:2}"
    ;;
  expiry)
    misreport_dates
    overlay
    go test -vet=off -c -overlay "$work/overlay.json" -o "$work/node.test" ./cmd/internal/node
    for name in only-max-ttl-read namesake-hides only-first-name-sent; do expire "$name" 'unannounced before' "${@:2}"; done
    for name in cleared-at-expiry stopped-key-forgotten; do expire "$name" 'unannounced after' "${@:2}"; done
    for name in late-renewal-warns unused-version-warns replacement-ignored; do expire "$name" noise "${@:2}"; done
    expire entry-omitted disagreement "${@:2}"
    ;;
  compatibility)
    # These checks read the source, so they need a whole copy. Its path is the same in every run, for the build cache.
    copy=$PWD/.cache/planted
    break_promises
    rm -rf "$copy"
    git clone --quiet --shared --no-checkout . "$copy"
    git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$copy"
    cp -R "$work/edited/." "$copy"
    cd "$copy"
    fails go test -vet=off -run '^TestReleasedEntriesReplayAsTheyDid$' ./fsm
    caught "a changed event text" '^--- FAIL: TestReleasedEntriesReplayAsTheyDid'
    fails go test -vet=off -run '^TestTheReleasedManualStillHolds$' ./cmd/conclave
    caught "a removed flag" '`conclave key list --due-within` differs'
    caught "a changed output" ' in force everywhere` differs'
    fails ./scripts/api.sh
    caught "a removed protobuf field" '^buf breaking: .* BREAK'
    ;;
  check) remove_rules; allow_two_leaders; break_promises; misinform_officers; misjudge_versions; mistime_steps; misreport_dates ;;
  build) mkdir -p "${2:?name a directory}"; build "$2" ;;
  *) sed -n '2,13s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2; exit 2 ;;
esac
exit $missed
