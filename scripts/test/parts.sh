# The parts of the test suite: what each is, and how it runs. The parts of foreign products are rows in products.sh.

# The slow parts run in the order of this list.
quick=(format generated test)
slow=(generate vet static lint api replay full release e2e chaos upgrade migrate compose dear portable race soaks modules)
declare -A what=(
  [format]="gofmt has nothing to change"
  [generated]="the generated code is that of the .proto files, by its checksums"
  [test]="the tests of every package, with short forms of the campaigns; a user's first hour with a real cluster"
  [generate]="the generators yield what is committed; the .proto files are well-formed"
  [vet]="go vet has no complaint"
  [static]="staticcheck, and the modules are what go.sum says"
  [lint]="golangci-lint accepts the code that is new since its baseline"
  [api]="the gRPC API and the public Go packages are compatible with the last release"
  [replay]="the last release and this build give the same digests for random commands"
  [full]="campaigns in virtual time and damaged files at full length; what a large catalog costs"
  [release]="a release is the same bytes wherever it is made, and users can verify it"
  [e2e]="real clusters: attacks, faults, lost disks, devices, every page of the manual"
  [chaos]="kills, cuts and pauses, and every signature judged"
  [upgrade]="a cluster of the last release is upgraded node by node, under load"
  [migrate]="a cluster that release f15aee9 wrote is migrated"
  [compose]="the cluster in containers"
  [dear]="the slow tests, which skip themselves under -short"
  [portable]="the program without cgo, and the erasing of temporaries"
  [race]="the packages with the race detector; the tests of fsm reach 95 % of it"
  [soaks]="tokens with thousands of open keys leak nothing"
  [modules]="the go.mod files of interop, its wallets and conclave-acme are tidy; the tests of conclave-acme"
)

# These parts only compute, and have no deadlines in real time. They can run at the lowest priority beside parts that mostly wait.
background=(vet static lint api replay full release)

module=github.com/conclave-vault/conclave
node=$module/cmd/internal/node
fsm=$module/fsm

# The race detector gets these together: the package that wires a node, and the packages in cmd that run in its process or on its files.
node_packages=$(printf "$module/cmd/internal/%s\n" node nodesocket recovery commands/server)

# The compiler, go vet and most tests allocate much and keep little: a lazier collector spares them a tenth.
export GOGC=${GOGC:-400}

# Nobody debugs these binaries: without what a debugger needs, compiling takes a fifth less, and so does linking.
# Packages are compiled side by side, so a compiler with one thread spares another sixth.
GOFLAGS="$(go env GOFLAGS) '-gcflags=all=-dwarf=false -c=1' -ldflags=-s"
export GOFLAGS

# The part "test" compiles for longer than it computes, and without inlining our own packages take a third less.
# The analysers use the same flags, so they find every package and its tests compiled. All other parts inline, as a release does.
hurried="$GOFLAGS '-gcflags=$module/...=-dwarf=false -c=1 -l'"

# Each test binary has a time limit of its own, so that a hang names its goroutines.
# The longer one is for tests that build foreign programs, or run in the background or with the race detector.
limit=25m long_limit=60m
[ -z "${CONCLAVE_LONG:-}" ] || limit=6h long_limit=6h # the long forms include hours of virtual time
gotest() { go test -vet=off -timeout "$limit" "$@"; }

# exactly NAME… prints a pattern for -run and -skip. Without names it matches no test.
exactly() { local IFS='|'; echo "^($*)\$"; }

# packages prints all but the end-to-end tests, which have parts of their own. The slowest comes first: the others fill the second core.
packages() { echo "$node"; go list ./... | grep -v -e "^$node$" -e /cmd/e2e; }

# raced_packages prints those for the race detector.
raced_packages() { if [ -z "$raced" ]; then packages; else packages | grep -xF "$raced"; fi; }

# slow_tests prints "PACKAGE TEST" for each test that skips itself under -short. The part "dear" runs these. A test does so with
#
#   if testing.Short() { t.Skip("slow") }    in the test function itself, or
#   [short] skip slow                        in a file testdata/NAME.txtar, which is then TestScripts/NAME.
#
# Add that to a test that takes more than about a second of a core, unless it checks one of Conclave's central promises.
# A test whose message says "the part race runs it" is left to that part. The end-to-end tests have parts of their own.
slow_tests() {
  find cluster cmd fsm hsm scripts transport vault \( -path cmd/e2e -o -path cmd/conclave-acme \) -prune -o \
    \( -name '*_test.go' -o -name '*.txtar' \) -print | sort | xargs awk -v module="$module" -f scripts/test/slow.awk
}

# matching reads what slow_tests prints, and prints a pattern for -run and -skip.
matching() { cut -d ' ' -f 2 | sed 's|/|$/^|; s|.*|^&$|' | sort -u | paste -sd '|'; }

# The quick run has these end-to-end tests whole, and the short form of TestCommon.
first_hour=(TestSealedUntilCustodiansCome)

part_format() {
  local bad
  bad=$(find . -path './.*' -prune -o -name '*.go' ! -name '*.pb.go' -print0 | xargs -0 gofmt -l)
  [ -z "$bad" ] || { echo "gofmt would change:"; echo "$bad"; return 1; }
}

part_generated() {
  sha256sum --check --quiet scripts/generated.sum || { echo "run scripts/generate.sh, and commit what it makes"; return 1; }
}

# More runs at a time than there are cores, because many tests wait. A soak that is cut short says nothing: it has a part of its own.
# The first hour is not taken from go's cache, which does not see the program that is tested.
part_test() {
  local code=0
  GOFLAGS=$hurried
  go build ./cmd/internal/... # once, for both
  gotest -count=1 -short -parallel 4 -run "$(exactly TestCommon "${first_hour[@]}")" ./cmd/e2e &
  packages | xargs go test -p $(($(nproc) + 1)) -vet=off -timeout "$limit" -short -skip '^TestSoak$' || code=1
  wait $! || code=1
  return $code
}

# Generated code is committed; what the pinned generators make must be what is there.
part_generate() {
  ./scripts/generate.sh
  git diff --exit-code -- '*.pb.go' '*/openapi.json' scripts/generated.sum ||
    { echo "generated code is not what the .proto files yield; commit the result of scripts/generate.sh"; return 1; }
  go tool -modfile=scripts/tools/buf/go.mod buf lint --path transport
}

part_vet() { GOFLAGS=$hurried go vet ./...; }

part_static() {
  GOFLAGS=$hurried go tool -modfile=scripts/tools/staticcheck/go.mod staticcheck ./...
  go mod verify
  go mod tidy -diff
}

part_lint() { GOFLAGS=$hurried ./scripts/lint.sh "${linted[@]}"; }

part_api() { GOFLAGS=$hurried ./scripts/api.sh; }

part_replay() { ./scripts/replay.sh; }

part_full() {
  limit=$long_limit
  gotest -run '^(TestNothingIsReleasedAgainstAnAcknowledgedRestriction|TestDisksThatLie)$' ./cmd/internal/node
  gotest ./fsm -run '^$' -bench Scale -benchtime 1x
}

part_release() { ./scripts/package/test.sh; }

# These packages in cmd/e2e have parts of their own.
beside_e2e='cmd/e2e/(chaos|compose|migrate|upgrade)(/|$)'

# Everything in cmd/e2e that no other part has. Four tests at a time, because they wait more than they compute.
part_e2e() {
  local name others elsewhere=()
  for name in "${products[@]}"; do
    [ "${row[$name.package]}" != cmd/e2e ] || elsewhere+=(${row[$name.tests]})
  done
  [ -z "$after_quick" ] || elsewhere+=("${first_hour[@]}")
  others=$(go list ./cmd/e2e/... | grep -vE "$beside_e2e")
  gotest -count=1 -parallel 4 -skip "$(exactly "${elsewhere[@]}")" $others
}

# The long form also shows that the campaign finds what it looks for: four builds with a rule taken out, each of which it must catch.
part_chaos() {
  gotest -count=1 ./cmd/e2e/chaos/...
  [ -z "${CONCLAVE_LONG:-}" ] || ./scripts/chaos.sh --planted
}

part_upgrade() { gotest -count=1 ./cmd/e2e/upgrade/...; }

part_migrate() { gotest -count=1 ./cmd/e2e/migrate/...; }

# engine succeeds if a Docker engine answers; else it says why not.
engine() {
  command -v docker >/dev/null || { echo "there is no docker program"; return 1; }
  docker info --format '{{.ServerVersion}}' 2>&1 | grep -E '^[0-9]' && return 0
  docker info 2>&1 | grep -i -E 'error|cannot|denied' | head -n 1
  return 1
}

# The cluster in containers, where there is a Docker engine. Then it has to have run: a test that did not is a failure.
# An engine that is there and forbidden to us is a failure too.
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
  gotest -count=1 -v ./cmd/e2e/compose/... 2>&1 | tee "$log" && grep -q '^--- PASS: TestContainers ' "$log" ||
    { echo "Docker engine $found is here, and the compose test did not pass"; return 1; }
}

# What the part "race" runs whole is not run twice; of fsm it leaves these tests out.
part_dear() {
  local tests
  tests=$(slow_tests)
  cut -d ' ' -f 1 <<<"$tests" | sort -u | { grep -vxF "$(grep -vxF "$fsm" <<<"$raced")" || true; } |
    xargs -r go test -vet=off -timeout "$limit" -run "$(matching <<<"$tests")"
}

# The same program, static, with the embedded token only. The runtime's experiment that erases temporaries is only in such a build.
part_portable() {
  export CGO_ENABLED=0
  go build -o /dev/null ./cmd/conclave
  go vet ./hsm/... ./cmd/...
  gotest -skip '^TestSoak$' ./hsm/... ./cmd/internal/token
  GOEXPERIMENT=runtimesecret gotest -run 'TestConformance/(use|drain|concurrent_use|decryption|swaps)|TestNothingOfAKeyIsLeft' ./hsm/soft
}

# This test runs without the detector. raft v1.7.3 reads a peer's id without its lock (updateLastAppended) while it stores the peer's
# new address, and the same id with it.
unraced=TestMovedNode

# The campaign has one minute here, since the detector makes it five times slower; the part "full" has the rest, and the damaged files.
part_race() {
  local code=0 all others limit=$long_limit
  all=$(raced_packages)
  others=$(grep -vxF "$fsm" <<<"$all" || true)
  { [ -z "$others" ] || gotest -race -skip "^(TestSoak|TestDisksThatLie|$unraced)\$" $others; } &
  ! grep -q '/cluster$' <<<"$others" || gotest -run "^$unraced\$" ./cluster || code=1
  ! grep -qxF "$fsm" <<<"$all" || covered || code=1
  wait $! || code=1
  return $code
}

# covered: the tests of what reviewers trust first reach at least 95 % of its statements. Only there, because the detector slows counters.
covered() {
  gotest -race -cover -skip "$(slow_tests | grep "^$fsm " | matching)" "$fsm" | awk '
    { print }
    { for (i = 1; i <= NF; i++) if ($i == "coverage:" && $(i + 1) + 0 < 95) bad = 1 }
    END { if (bad) print "the tests of fsm cover less than 95 % of it"; exit bad }'
}

part_soaks() { gotest -run '^TestSoak$' ./hsm/soft ./hsm/pkcs11; }

# Each product's part vets its own package in interop: vetting all of them would compile every product.
part_modules() {
  go mod tidy -C interop -diff
  go mod tidy -C interop/wallets -diff
  cd cmd/conclave-acme
  go mod tidy -diff
  go vet .
  gotest .
}

# part_product NAME runs a row of products.sh.
part_product() {
  local found run=. skip=() install unpack
  read -ra install <<<"${row[$1.install]:-}" # unlike word splitting, this leaves their patterns alone
  read -ra unpack <<<"${row[$1.unpack]:-}"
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
  [[ ${row[$1.package]} != interop/* ]] || go vet .
  limit=$long_limit gotest -count=1 -parallel 3 -run "$run" -skip "$(exactly "${skip[@]}")" .
}

# compile_ahead fills the build cache for later parts. Those parts report what does not compile.
compile_ahead() {
  ! chosen compose || ./scripts/build.sh /dev/null || true
  ! chosen race || go test -vet=off -race -exec true $(raced_packages) || true
  ! chosen portable || CGO_ENABLED=0 go build -o /dev/null ./cmd/conclave || true
}
