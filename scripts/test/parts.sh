# The parts of the test suite other than foreign products: rows of the table that table.sh describes, and what each runs.

module=github.com/conclave-vault/conclave
node=./cmd/internal/node

# All parts use Go's default compiler flags, so that they share one build cache with each other and with a plain `go build`.
# Only the race detector, the fuzzer's counters, a release and the program without cgo need other ones.
# The compiler, go vet and most tests allocate much and keep little, so a lazier collector saves a tenth of their time.
export GOGC=${GOGC:-400}

# Each test binary has a time limit of its own, so that a hang names its goroutines.
# The longer one is for tests that build foreign programs, or run with the race detector.
limit=25m long_limit=60m
[ -z "${CONCLAVE_LONG:-}" ] || limit=6h long_limit=6h # the long forms include hours of virtual time

# gotest asks for the long tests, unless its caller passes -short. See internal/testgate.
gotest() { go test -vet=off -timeout "$limit" -short=false "$@"; }

# exactly NAME… prints a pattern for -run and -skip. Without names it matches no test.
exactly() { local IFS='|'; echo "^($*)\$"; }

every_package() { go list -e ./... | sed "s|^$module|.|"; }

# packages prints all but the end-to-end tests, which have parts of their own. The slowest come first, and the others fill the second core.
packages() {
  local slowest=("$node" ./cmd/internal/commands ./cluster ./transport ./fsm)
  { printf '%s\n' "${slowest[@]}"; every_package; } | awk '!seen[$0]++ && (!/^\.\/cmd\/e2e/ || /(harness|releases|sites)$/)'
}

# The parts that guard the promises which .ci/run omits. A release needs both lists on its own files: see gate.sh.
promises=(
  api older upgrade-softhsm migrate         # compatibility and migration
  slow-fsm slow-hsm e2e-devices e2e-custody # the state, devices and custody
  e2e-history sequences leave wallets
  generate modules release                  # the build
)

# The quick run.

quick=(format generated core)

part format "gofmt has nothing to change"
part_format() {
  local bad
  bad=$(find . -path './.*' -prune -o -name '*.go' ! -name '*.pb.go' -print0 | xargs -0 gofmt -l)
  [ -z "$bad" ] || { echo "gofmt would change:"; echo "$bad"; return 1; }
}

part generated "the generated code is that of the .proto files, by its checksums"
part_generated() { sha256sum --check --quiet scripts/generated.sum || { echo "run make generate, and commit what it writes"; return 1; }; }

# Linking a test program takes longer than most short tests, so the quick run chooses packages. The slowest come first.
# scripts/guarantees_test.go checks that they include the tests which the security model cites.
core=(
  "$node" ./cmd/internal/commands ./cluster ./fsm ./hsm/pkcs11 ./hsm/soft ./hsm ./cluster/lease ./transport/pipeline
  ./vault ./vault/uses ./vault/guard ./vault/policy ./vault/wallet ./vault/replica ./vault/bitflip
  ./vault/custody/{ceremony,seal,backup} ./vault/audit/{journal,proof,usage}
)

# More packages run at a time than there are cores, because many tests wait.
shortened() { gotest -p $(($(nproc) + 2)) -short "$@"; }

# The end-to-end tests are not taken from Go's cache, which does not see the program that they run.
part core "the short tests of the core packages; a user's first hour with a real cluster, and its recovery" seeded=yes
part_core() {
  local code=0
  go build ./cmd/internal/... # once, for both
  shortened -count=1 -parallel 4 ./cmd/e2e &
  shortened "${core[@]}" || code=1
  wait $! || code=1
  return $code
}

part short "the short tests of all other packages" seeded=yes
part_short() { shortened $(every_package | grep -vxFf <(printf '%s\n' ./cmd/e2e "${core[@]}")); }

# Real processes.

part e2e "real clusters: attacks, faults, lost disks, devices, the examples of the manual" seeded=yes
part_e2e() {
  local name elsewhere=(TestSealedUntilCustodiansCome TestAllIsLost) # core runs these in full
  for name in $(having package cmd/e2e); do elsewhere+=(${row[$name.tests]}); done
  gotest -count=1 -parallel 4 -skip "$(exactly "${elsewhere[@]}")" ./cmd/e2e # four at a time, because they often wait
}

part chaos "kills, cuts and pauses, and every signature judged" seeded=yes
part_chaos() { gotest -count=1 ./cmd/e2e/chaos; }

part upgrade "a cluster of the last release is upgraded node by node under load, and rolled back"
part_upgrade() { gotest -count=1 -run 'TestRollingUpgrade|TestDevRaisesItsCluster' -skip 'TestRollingUpgrade/.*/softhsm' ./cmd/e2e/upgrade; }

part planted "the fault campaigns catch five programs that lack a rule"
part_planted() { ./scripts/planted.sh campaign; }

part two-leaders "a staged election catches a program that can elect two leaders in one term"
part_two-leaders() { ./scripts/planted.sh raft; }

part omissions "three simulated years of retirements catch five programs that misinform the officer"
part_omissions() { ./scripts/planted.sh retirement; }

part stored "a simulated year of stored data catches programs that destroy too much or too little"
part_stored() { ./scripts/planted.sh stored; }

part unattended "simulated years without an officer catch programs whose automatic steps come too early or never"
part_unattended() { ./scripts/planted.sh rollover; }

part expiry "a simulated year catches programs that let a date pass unannounced, or warn about healthy clients"
part_expiry() { ./scripts/planted.sh expiry; }

part wallets "geth mines, btcd verifies and Electrum finalises what wallets sign, and they import recovered keys" \
  package=interop/wallets install="jq electrum" seeded=yes

part withdrawals "the example service pays each withdrawal once on geth's chain, wherever it is interrupted" \
  package=interop/wallets/withdrawals

part solana "solana-go builds and verifies what Solana wallets sign, and reads their recovered keys" \
  package=interop/wallets/solana seeded=yes

# The tests of packages, in their other forms.

# with_long_forms prints the packages whose tests do more without -short. Property tests do, because rapid makes five times the checks.
with_long_forms() {
  grep -rlE 'testing\.Short\(\)|^\[short\]|"pgregory\.net/rapid"' --include='*_test.go' --include='*.txtar' \
    cluster cmd fsm hsm internal scripts transport vault |
    sed -E 's|(/testdata/.*)?(/[^/]*)?$||; s|^|./|' | grep -xFf - <(packages)
}

# A test that takes more than about a second of a core skips itself under -short, unless it checks one of Conclave's central promises.
# The packages at the bottom change less often than the others, so they have parts of their own.
unshortened() { gotest -p $(($(nproc) + 2)) -skip "$(exactly TestSoak "${campaigns[@]}")" $(with_long_forms | grep -E "^\./($1)"); }

part slow "the tests of cmd, transport, vault, internal and scripts, without -short; the last release's examples" seeded=yes
part_slow() {
  ./scripts/packages.sh install awscli:aws # for TestBackupsToS3
  unshortened 'cmd|internal|scripts|transport|vault'
}

part slow-cluster "the tests of cluster, without -short" seeded=yes
part_slow-cluster() { unshortened cluster; }

part slow-hsm "the tests of hsm, without -short" seeded=yes
part_slow-hsm() { unshortened hsm; }

part slow-fsm "the tests of fsm, without -short; they cover at least 95 % of it" seeded=yes
part_slow-fsm() {
  gotest ./fsm/warrant
  gotest -cover ./fsm | awk '
    { print }
    { for (i = 1; i <= NF; i++) if ($i == "coverage:" && $(i + 1) + 0 < 95) bad = 1 }
    END { if (bad) print "the tests of fsm cover less than 95 % of it"; exit bad }'
}

part sequences "every sequence of five steps keeps the versions that are needed, and destroys the others"
part_sequences() { gotest -v -run '^TestEverySequence' ./fsm -kept.depth 5; }

# Checks of the source.

part vet "go vet has no complaint"
part_vet() { go vet ./...; }

part lint "golangci-lint accepts the code that is new since its baseline"
part_lint() { ./scripts/lint.sh; }

part workflows "actionlint accepts the workflow for GitHub"
part_workflows() { go tool -modfile=scripts/tools/actionlint/go.mod actionlint .github/workflows/*.yml; }

part generate "the generators yield the committed code; the .proto files are well-formed"
part_generate() {
  local file
  . scripts/test/googleapis.sh
  copy_googleapis .
  go tool -modfile=scripts/tools/buf/go.mod buf lint --path transport
  go tool -modfile=scripts/tools/buf/go.mod buf generate --path transport --output "$work/generated"
  for file in $(find "$work/generated" -type f -printf '%P\n'); do
    diff -u "$file" "$work/generated/$file" || { echo "run make generate, and commit what it writes"; return 1; }
  done
}

part api "the gRPC API is compatible with the last release"
part_api() { ./scripts/api.sh; }

part replay "the last release and this build give the same digests for random commands" seeded=yes
part_replay() { ./scripts/replay.sh; }

part modules "every go.mod is tidy; go vet in interop; the tests of conclave-acme"
part_modules() {
  local dir
  go mod verify
  for dir in . interop interop/wallets cmd/conclave-acme; do go mod tidy -C $dir -diff; done
  go vet -C interop ./rig ./browser ./ceph # the other packages hold only tests, and vetting them would analyse every product
  cd cmd/conclave-acme
  go vet .
  gotest .
}

# Long runs, other builds and other systems.

part static "staticcheck has no complaint"
part_static() { go tool -modfile=scripts/tools/staticcheck/go.mod staticcheck ./...; }

campaigns=(TestNothingIsReleasedAgainstAnAcknowledgedRestriction TestDisksThatLie TestOneSickPartStopsNoHealthyNode)
part full "campaigns in virtual time and damaged files at full length; what a large catalog costs" seeded=yes
part_full() {
  limit=$long_limit
  gotest -run "$(exactly "${campaigns[@]}")" $node
  gotest ./fsm -run '^$' -bench Scale -benchtime 1x
}

part e2e-devices "real clusters on PKCS #11 devices" \
  package=cmd/e2e \
  tests='TestCommonOnSoftHSM TestAClusterOfSimulatedDevices TestAllProtectionLevelsInOneCluster TestPersistentMasterOnSoftHSM TestTokenTakenOutOfANode'
part e2e-boundary "traces of PKCS #11 calls show when the master key crosses a host" \
  package=cmd/e2e tests=TestWhenTheMasterCrossesTheHost
part e2e-hung "a real node whose PKCS #11 module hangs exits after five minutes" \
  package=cmd/e2e tests=TestAHungModuleEndsItsNode
part e2e-mounts "real nodes whose configured files and directories are on a mount that hangs; needs root and FUSE" \
  package=cmd/e2e tests=TestHungMounts install=bindfs
part_e2e-mounts() {
  [[ $(id -u) -eq 0 && -e /dev/fuse ]] || { printf 'TestHungMounts: NOT RUN\nreason: this needs root and /dev/fuse\n'; return 0; }
  run_package e2e-mounts
}
part e2e-custody "real clusters: new masters and custodians, a rehearsal, the runbooks" \
  package=cmd/e2e tests='TestTheMastersOwnLife TestNewCustodians TestARehearsal TestRunbooks'
part e2e-history "real clusters: the runbooks for an entry that panics and for a rollback" \
  package=cmd/e2e tests='TestACommandThatPanics TestARollbackIsRepairedInPlace TestARollbackIsUndoneByARecovery'
part e2e-clients "real clusters: a generated REST client, the agent, compliance reports, two datacenters, the benchmark" \
  package=cmd/e2e \
  tests='TestAGeneratedClient TestTokensAndTheAgent TestCompliance TestTwoDatacenters TestACutOffEndIsProven TestBenchCluster'

part decade "three production nodes with 1,000 keys live through ten years, and people do only what alerts advise" \
  package=cmd/e2e tests=TestADecade seeded=yes
# A ten-year root expires within these days. The test skips itself where the production page cannot be followed.
part_decade() {
  ./scripts/packages.sh install faketime gnutls-bin:certtool
  limit=6h gotest -count=1 -v -run "$(exactly TestADecade)" ./cmd/e2e -decade.days 3660 |
    sed -u 's/^--- SKIP: TestADecade .*/TestADecade: NOT RUN/'
}

part upgrade-softhsm "the same upgrade on PKCS #11 devices"
part_upgrade-softhsm() { gotest -count=1 -run 'TestRollingUpgrade/.*/softhsm' ./cmd/e2e/upgrade; }

part campaign "three minutes of every kind of fault, and more in containers" seeded=yes
part_campaign() { ./scripts/chaos.sh; }

part older "replay against each release before the last one, and a stopped upgrade from every release"
part_older() {
  export CONCLAVE_RELEASES=older
  part_replay
  limit=$long_limit gotest -count=1 -skip TestRollingUpgrade ./cmd/e2e/upgrade # every release adds a build and two upgrades
}

part guards "the compatibility checks catch four planted breaks"
part_guards() { ./scripts/planted.sh compatibility; }

part migrate "a cluster that release 0.1 wrote is migrated" package=cmd/e2e/migrate

part release "a release is the same bytes wherever it is made, and users can verify it"
part_release() {
  ./scripts/packages.sh install zip unzip lintian
  ./scripts/package/test.sh
}

part systemd "three hosts with systemd: an update, ten rolling restarts under load, a recovery and a removal"
part_systemd() { ./scripts/package/systemd/test.sh; }

# engine succeeds if a Docker engine answers; else it says why not.
engine() {
  command -v docker >/dev/null || { echo "there is no docker program"; return 1; }
  docker info --format '{{.ServerVersion}}' 2>&1 | grep -E '^[0-9]' && return 0
  docker info 2>&1 | grep -i -E 'error|cannot|denied' | head -n 1
  return 1
}

# Where there is a Docker engine, a test that did not run is a failure. So is an engine that we may not call.
part compose "the cluster in containers"
part_compose() {
  local found log=$work/compose.log
  if ! found=$(engine); then
    case $found in
      *"permission denied"*) echo "a Docker engine is here, and this user may not call it: $found"; return 1 ;;
    esac
    echo "compose test: NOT RUN"
    echo "reason: no Docker engine answers: $found"
    return 0
  fi
  docker compose version >/dev/null 2>&1 || ./scripts/packages.sh install docker-compose
  ./scripts/build.sh "$work/static" # a first compilation can outlast the time that the test gives a command
  gotest -count=1 -v ./cmd/e2e/compose/... 2>&1 | tee "$log" && grep -q '^--- PASS: TestContainers ' "$log" ||
    { echo "Docker engine $found is here, and the compose test did not pass"; return 1; }
}

# like_a_release COMMAND… compiles with the flags of scripts/release.sh, so that it shares a platform's packages with the part release.
like_a_release() { GOFLAGS="$(go env GOFLAGS) -trimpath '-gcflags=all=-dwarf=false -c=1'" "$@"; }

# The same program, static, with the embedded token only. The runtime's experiment that erases temporaries is only in such a build.
part portable "the program without cgo, and the erasing of temporaries"
part_portable() {
  export CGO_ENABLED=0
  like_a_release go build -o /dev/null ./cmd/conclave
  like_a_release go vet ./hsm/... ./cmd/...
  gotest ./hsm/pkcs11 ./cmd/internal/node/token
  gotest -short ./hsm/... # cgo changes no other package of hsm, so their long tests would repeat the part slow-hsm
  GOEXPERIMENT=runtimesecret gotest -run 'TestConformance/(use|drain|concurrent_use|decryption|swaps)|TestNothingOfAKeyIsLeft' ./hsm/soft
}

# After every change, TestTheProgramIsWellTypedOnEverySystem finds what would not compile, without compiling. This part takes minutes.
# The tests are written for Linux, so an overlay hides them from go vet.
part systems "go vet has no complaint about the program for Windows and macOS"
part_systems() {
  local target
  export CGO_ENABLED=0
  find "$PWD" -path "$PWD/.*" -prune -o -name '*_test.go' ! -name '*_windows_test.go' -printf '"%p": ""\n' |
    paste -sd , | sed 's/.*/{"Replace": {&}}/' >"$work/untested.json"
  for target in windows/amd64 darwin/arm64; do
    export GOOS=${target%/*} GOARCH=${target#*/}
    like_a_release go build -o /dev/null ./cmd/conclave
    like_a_release go vet -overlay "$work/untested.json" $(go list -deps ./cmd/conclave | grep "^$module/")
  done
}

part soaks "tokens with thousands of open keys leak nothing"
part_soaks() { gotest -run '^TestSoak$' ./hsm/soft ./hsm/pkcs11; }

part fuzz-core "each fuzz target of cluster, fsm, hsm and internal" fuzz='cluster fsm hsm internal'
part fuzz-vault "each fuzz target of vault" fuzz=vault
part fuzz-front "each fuzz target of transport and cmd" fuzz='transport cmd'
part fuzz-wallets "our Ethereum and Solana parsers are fuzzed against those of geth and solana-go" fuzz=interop/wallets

# The race detector. It compiles everything again in any case, so it can do without what a debugger needs.
raced() { limit=$long_limit gotest -race -gcflags=all=-dwarf=false "$@"; }

# TestMovedNode runs only without the detector: raft v1.7.3 reads a peer's id without its lock (updateLastAppended) while it stores the
# peer's new address, and the same id with it.
unraced=(TestSoak TestMovedNode TestDisksThatLie)
raced_whole() { raced -skip "$(exactly "${unraced[@]}")" "$@"; }

# raced_concurrent PATTERN runs the tests that start goroutines, in those folders. scripts/racetests finds them in the source.
raced_concurrent() {
  local chosen whole partly code=0
  chosen=$(go run ./scripts/racetests $(packages | grep -E "^\./($1)(/|\$)" | grep -vxF $node))
  [ -n "$chosen" ] || { echo "no test in $1 starts a goroutine"; return 1; }
  whole=$(awk 'NF == 1' <<<"$chosen")
  partly=$(awk 'NF > 1 { print $1 }' <<<"$chosen")
  [ -z "$whole" ] || raced_whole $whole || code=1
  [ -z "$partly" ] || raced_whole -run "$(exactly $(cut -s -d ' ' -f 2- <<<"$chosen"))" $partly || code=1
  return $code
}

part race-core "all tests of cluster, hsm and internal, with the race detector"
part_race-core() { raced_whole ./cluster/... ./hsm/... ./internal/...; }
part race-fsm "the tests of fsm that start goroutines, with the race detector"
part_race-fsm() { raced_concurrent fsm; }
part race-vault "the tests of vault and transport that start goroutines, with the race detector"
part_race-vault() { raced_concurrent 'vault|transport'; }
part race-cmd "the tests of the commands that start goroutines, with the race detector"
part_race-cmd() {
  ./scripts/packages.sh install awscli:aws # for TestBackupsToS3
  raced_concurrent cmd
}

# A test binary's limit is one hour, so the tests of the node are shared out by their names.
part race-node-a "the tests of the node whose names begin with A, with the race detector"
part_race-node-a() { raced_whole -run '^TestA' $node; }
part race-node-b "the tests of the node whose names begin with B to N, with the race detector"
part_race-node-b() { raced_whole -run '^Test[B-N]' $node; }
part race-node-c "the other tests of the node, with the race detector"
part_race-node-c() { raced -skip "^Test[A-N]|$(exactly "${unraced[@]}")" $node; }

# run_package PART runs the tests of a row that names its package.
run_package() {
  local found run=. skip=() install unpack
  mapfile -t install < <(words "$1" install)
  mapfile -t unpack < <(words "$1" unpack)
  ./scripts/packages.sh install "${install[@]}"
  PATH=$PATH:$(./scripts/packages.sh path)
  ./scripts/packages.sh unpack "${unpack[@]}"
  if [ -n "${row[$1.containers]:-}" ] && { ! found=$(engine) || [ "$(id -u)" -ne 0 ]; }; then
    skip=(${row[$1.containers]})
    echo "${skip[*]}: NOT RUN"
    echo "reason: this needs root, and a Docker engine: $found"
  fi
  [ -z "${row[$1.tests]:-}" ] || run=$(exactly ${row[$1.tests]})
  cd "${row[$1.package]}"
  limit=$long_limit gotest -count=1 -parallel 3 -run "$run" -skip "$(exactly "${skip[@]}")" .
}
