#!/usr/bin/env bash
# The tests. Without a word it runs what everybody should before a change: five minutes of two cores.
#
#   ./scripts/test.sh                 what everybody runs
#   ./scripts/test.sh all             everything, in an hour
#   ./scripts/test.sh changed [REV]   what everybody runs, and of the rest what changed since REV (without it: since yesterday)
#   ./scripts/test.sh race e2e        only these parts; for their names: ./scripts/test.sh parts
#
# With CONCLAVE_LONG=1 the parts have their long forms, which take hours. The script installs the Debian packages that the tests need, and says so.
# It needs Go and git. Where a Docker engine answers, the cluster is tested in containers too.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Debian packages, each with the program or file that shows it is there and the reason.
packages=(
  "gcc:gcc:PKCS#11 and the race detector"
  "libc6-dev:/usr/include/stdlib.h:its headers, which gcc only recommends"
  "openssl:openssl:signatures and keys are checked against another implementation"
  "curl:curl:the manual calls the API with it"
  "python3:/usr/bin/python3:and with this"
  "oathtool:oathtool:second factors are checked against another implementation"
  "softhsm2:softhsm2-util:the PKCS#11 token that everything runs on, too"
  "openssh-client:ssh-keygen:a release is signed, and its signature verified"
  "gpgv:gpgv:OpenPGP signatures are checked against another implementation"
  "libnss3:/usr/lib/*/libsoftokn3.so:a PKCS#11 module that does not enforce what it promises and must be refused"
)

# The parts, each with what it is. Those of everybody come first; "all" has the complete form of what they try a part of.
quick=(format generated test)
rest=(dear generate vet static release e2e chaos compose interop portable race full soaks)
declare -A what=(
  [format]="gofmt has nothing to change"
  [generated]="the generated code is that of the .proto files, by its checksums"
  [test]="the tests of every package, with short forms of the campaigns; a user's first hour with a real cluster"
  [dear]="the tests that compute for long, which scripts/dear.txt lists"
  [vet]="go vet has no complaint"
  [generate]="the generators yield what is committed; the .proto files are well-formed"
  [static]="staticcheck, and the modules are what go.sum says"
  [portable]="the program without cgo, and the erasing of temporaries"
  [release]="a release is the same bytes wherever it is made, and users can verify it"
  [race]="every package with the race detector; the tests of fsm reach 95 % of it"
  [full]="campaigns in virtual time and damaged files at full length; what a large catalog costs"
  [soaks]="tokens with thousands of open keys leak nothing"
  [e2e]="real clusters: attacks, faults, lost disks, devices, every page of the manual"
  [chaos]="kills, cuts and pauses, and every signature judged"
  [compose]="the cluster in containers"
  [interop]="programs that nobody here wrote, against a cluster; the first time their build takes a quarter of an hour"
)

# The same for the part "interop".
foreign=(
  "git:git:SOPS keeps secrets in a repository"
  "jq:jq:the pages on Vault's API read answers with it"
  "certbot:certbot:asks conclave-acme for certificates"
  "p11-kit-modules:/usr/lib/*/pkcs11/p11-kit-client.so:the module by which programs call conclave p11"
  "opensc:pkcs11-tool:signs through it"
  "libengine-pkcs11-openssl:/usr/lib/*/engines-3/pkcs11.so:and so does openssl"
  "default-jdk-headless:jarsigner:and Java"
  "osslsigncode:osslsigncode:and this, for Windows"
  "faketime:faketime:gives jarsigner the time that its approver uses too"
  "debsig-verify:debsig-verify:verifies a Debian package"
  "apt-utils:apt-ftparchive:makes a repository of it"
  "chromium:chromium:the console is tested in a real browser"
  "libnss3-tools:certutil:gives it the cluster's authority, and a client's certificate"
  "fonts-dejavu-core:/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf:and letters, whose widths decide what fits a telephone"
  "libwrap0:/usr/lib/*/libwrap.so.0:sshd links it"
  "libnss-wrapper:/usr/lib/*/libnss_wrapper.so:gives sshd a user that the machine does not have"
)

install_packages() {
  local missing=() entry name program
  for entry; do
    IFS=: read -r name program _ <<<"$entry"
    command -v "$program" >/dev/null || compgen -G "$program" >/dev/null || missing+=("$name")
  done
  [ ${#missing[@]} -eq 0 ] && return
  apt_install "${missing[@]}"
}

apt_install() {
  echo "The tests need Debian packages that are not here: $*. Installing them."
  local sudo=()
  [ "$(id -u)" -eq 0 ] || sudo=(sudo)
  "${sudo[@]}" apt-get update -qq
  "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"
}

# The compiler, go vet and most tests allocate much and keep little: a lazier collector spares them a tenth.
export GOGC=${GOGC:-400}

# Nobody debugs these binaries: without what a debugger needs, compiling takes a fifth less, and so does linking.
# Packages are compiled side by side, so a compiler with one thread spares another sixth.
GOFLAGS="$(go env GOFLAGS) '-gcflags=all=-dwarf=false -c=1' -ldflags=-s"
export GOFLAGS

# The part "test" compiles for longer than it computes. Without inlining our own packages take a third less; all other parts have it, as a release does.
module=github.com/conclave-vault/conclave
hurried="$GOFLAGS '-gcflags=$module/...=-dwarf=false -c=1 -l'"

# Each test binary has a time limit of its own, so that a hang names its goroutines.
limit=25m
[ -z "${CONCLAVE_LONG:-}" ] || limit=6h # the long forms include hours of virtual time
gotest() { go test -vet=off -timeout "$limit" "$@"; }

# packages prints all but the end-to-end tests, which have parts of their own. The one that takes longest comes first: the others fill the second core.
node=$module/cmd/internal/node
packages() { echo "$node"; go list ./... | grep -v -e "^$node$" -e /cmd/e2e; }

part_format() {
  local bad
  bad=$(git ls-files '*.go' | grep -v '\.pb\.go$' | xargs gofmt -l)
  [ -z "$bad" ] || { echo "gofmt would change:"; echo "$bad"; return 1; }
}

part_generated() {
  sha256sum --check --quiet scripts/generated.sum || { echo "run scripts/generate.sh, and commit what it makes"; return 1; }
}

part_vet() { go vet ./...; }

# More runs at a time than there are cores, because many tests wait. A soak that is cut short says nothing: it has a part of its own.
# The first hour is not taken from go's cache, which does not see the program that is tested.
part_test() {
  local code=0
  GOFLAGS=$hurried
  go build ./cmd/internal/... # once, for both
  chosen e2e || gotest -count=1 -short -parallel 4 -run '^(TestCommon|TestSealedUntilCustodiansCome|TestEveryPageIsPlayed)$' ./cmd/e2e &
  packages | { grep -vxF "$raced" || true; } | xargs -r go test -p $(($(nproc) + 1)) -vet=off -timeout "$limit" -short -skip "^TestSoak\$|$dear" || code=1
  wait $! || code=1
  return $code
}

# dear matches the tests of scripts/dear.txt, for -run and -skip.
dear=$(grep '^Test' scripts/dear.txt | sed 's|/|$/^|; s|.*|^&$|' | paste -sd '|')

# A name that matches nothing is a mistake. What the part "race" runs whole is not run twice; of fsm it leaves these tests out.
part_dear() {
  local name dirs=''
  for name in $(grep '^Test' scripts/dear.txt); do
    dirs+=$(git grep -l "^func ${name%/*}(")$'\n' && [[ $name != */* || -n $(git ls-files "*/${name#*/}.txtar") ]] ||
      { echo "scripts/dear.txt names $name, and there is no such test"; return 1; }
  done
  sed -n "s|/[^/]*\$||; s|^.|$module/&|p" <<<"$dirs" | grep -v /cmd/e2e | sort -u | { grep -vxF "$(grep -vxF "$fsm" <<<"$raced")" || true; } |
    xargs -r go test -vet=off -timeout "$limit" -run "$dear"
}

# Generated code is committed; what the pinned generators make must be what is there.
part_generate() {
  ./scripts/generate.sh
  git diff --exit-code -- '*.pb.go' '*/openapi.json' scripts/generated.sum || { echo "generated code is not what the .proto files yield; commit the result of scripts/generate.sh"; return 1; }
  go tool -modfile=scripts/tools/buf/go.mod buf lint --path transport
}

part_static() {
  go tool -modfile=scripts/tools/staticcheck/go.mod staticcheck ./...
  go mod verify
  go mod tidy -diff
}

# The same program, static, with the embedded token only. The runtime's experiment that erases temporaries is only in such a build.
part_portable() {
  CGO_ENABLED=0 go build -o /dev/null ./cmd/conclave
  CGO_ENABLED=0 go vet ./hsm/... ./cmd/...
  CGO_ENABLED=0 gotest -skip '^TestSoak$' ./hsm/... ./cmd/internal/token
  GOEXPERIMENT=runtimesecret CGO_ENABLED=0 gotest -run 'TestConformance/(use|drain|concurrent_use|decryption|swaps)|TestNothingOfAKeyIsLeft' ./hsm/soft
}

part_release() { ./scripts/package/test.sh; }

# This test runs without the detector. raft v1.7.3 reads a peer's id without its lock (updateLastAppended) while it stores the peer's new address, and the same id with it.
unraced=TestMovedNode

# The campaign has one minute here, since the detector makes each five times as dear; the part "full" has the rest of it, and the damaged files.
part_race() {
  local code=0 all=${raced:-$(packages)} others
  others=$(grep -vxF "$fsm" <<<"$all" || true)
  { [ -z "$others" ] || gotest -race -skip "^(TestSoak|TestDisksThatLie|$unraced)\$" $others; } &
  ! grep -q '/cluster$' <<<"$others" || gotest -run "^$unraced\$" ./cluster || code=1
  ! grep -qxF "$fsm" <<<"$all" || covered || code=1
  wait $! || code=1
  return $code
}

# covered: the tests of what reviewers trust first reach at least 95 % of its statements. Only there, because the detector makes each counter dear.
fsm=$module/fsm
covered() {
  gotest -race -cover -skip "$dear" "$fsm" | awk '
    { print }
    { for (i = 1; i <= NF; i++) if ($i == "coverage:" && $(i + 1) + 0 < 95) { print "the tests of fsm cover less than 95 % of it"; bad = 1 } }
    END { exit bad }'
}

part_full() {
  gotest -run '^(TestNothingIsReleasedAgainstAnAcknowledgedRestriction|TestDisksThatLie)$' ./cmd/internal/node
  gotest ./fsm -run '^$' -bench Scale -benchtime 1x
}

part_soaks() { gotest -run '^TestSoak$' ./hsm/soft ./hsm/pkcs11; }

# Prometheus scrapes a cluster, and promtool checks the alert rules. Debian's package is only unpacked: installing it would start a service, now and at every boot.
unpack_prometheus() {
  local dir=$PWD/.cache/prometheus program sudo=()
  [ "$(id -u)" -eq 0 ] || sudo=(sudo)
  PATH=$PATH:$dir/usr/bin
  for program in prometheus promtool; do # newer releases of Debian have a package for each
    ! "$program" --version >/dev/null 2>&1 || continue
    echo "The tests need $program. Unpacking Debian's package in $dir."
    mkdir -p "$dir"
    (
      cd "$dir"
      rm -f ./*.deb
      apt-get download -qq "$program" || { "${sudo[@]}" apt-get update -qq; apt-get download -qq "$program"; }
      dpkg-deb --extract ./*.deb .
      rm ./*.deb
    )
  done
}

# Four tests at a time, because they wait more than they compute.
part_e2e() {
  compgen -G '/usr/lib/*/rsyslog/lmnsd_gtls.so' >/dev/null || apt_install rsyslog rsyslog-gnutls # a real receiver is killed
  command -v rclone >/dev/null || apt_install rclone # a real program keeps an archive
  unpack_prometheus
  gotest -count=1 -parallel 4 ./cmd/e2e
}

# The long form also shows that the campaign finds what it looks for: three builds with a rule taken out, each of which it must catch.
part_chaos() {
  gotest -count=1 ./cmd/e2e/chaos
  [ -z "${CONCLAVE_LONG:-}" ] || ./scripts/chaos.sh --planted
}

# unpack_server PROGRAM PACKAGE: tests call real servers. Debian's package is only unpacked: installing it would open this machine to the network.
unpack_server() {
  local dir=$PWD/.cache/$1 sudo=()
  [ "$(id -u)" -eq 0 ] || sudo=(sudo)
  PATH=$PATH:/usr/sbin:$dir/usr/sbin
  ! command -v "$1" >/dev/null || return 0
  echo "The tests need $1. Unpacking Debian's package in $dir."
  mkdir -p "$dir"
  (
    cd "$dir"
    apt-get download -qq "$2" || { "${sudo[@]}" apt-get update -qq; apt-get download -qq "$2"; }
    dpkg-deb --extract ./*.deb .
    rm ./*.deb
  )
}

# Foreign clients are a module of their own. One package at a time: each has clusters, and builds programs.
part_interop() {
  install_packages "${foreign[@]}"
  unpack_server sshd openssh-server
  unpack_server nginx nginx
  local found without='^$'
  if ! found=$(engine) || [ "$(id -u)" -ne 0 ]; then
    without='^(TestTheChartRuns|TestThePage)$'
    echo "the pods of the Helm chart and of the KMS plugin: NOT RUN"
    echo "reason: they need root, and a Docker engine: $found"
  fi
  (cd cmd/conclave-acme && go vet . && go mod tidy -diff && gotest .)
  cd interop
  go vet ./...
  go mod tidy -diff
  limit=60m gotest -count=1 -p 1 -parallel 3 -skip "$without" ./...
}

# engine succeeds if a Docker engine answers; else it says why not. One that is there and forbidden to us is a failure, not an absence.
engine() {
  command -v docker >/dev/null || { echo "there is no docker program"; return 1; }
  docker info --format '{{.ServerVersion}}' 2>&1 | grep -E '^[0-9]' && return 0
  docker info 2>&1 | grep -i -E 'error|cannot|denied' | head -n 1
  return 1
}

# The cluster in containers, where there is a Docker engine. Then it has to have run: a test that did not is a failure.
part_compose() {
  local found log
  if ! found=$(engine); then
    case $found in
      *"permission denied"*) echo "a Docker engine is here, and this user may not call it: $found"; return 1 ;;
    esac
    echo "compose test: NOT RUN"
    echo "reason: no Docker engine answers: $found"
    return 0
  fi
  if ! docker compose version >/dev/null 2>&1 && ! command -v docker-compose >/dev/null; then
    echo "Docker engine $found is here, and neither 'docker compose' nor 'docker-compose'."
    apt_install docker-compose
  fi
  log=$(mktemp)
  if gotest -count=1 -v ./cmd/e2e/compose 2>&1 | tee "$log" && grep -q '^--- PASS: TestContainers ' "$log"; then
    rm -f "$log"
  else
    rm -f "$log"
    echo "Docker engine $found is here, and the compose test did not pass"
    return 1
  fi
}

# choose sets the parts to those of everybody, and of the rest what changed since a revision. Packages that changed are tested with the race detector, and not without it
# as well; so is the one that puts all together. Not those of the command line, which do one thing and end. raced has them, one a line.
choose() {
  local files all
  files=$(git diff --name-only "$1")
  all=$(packages)
  has() { grep -qE "$1" <<<"$files"; }
  raced=$(sed -E 's|/testdata/.*|/x|; s|/[^/]*$||; s|^|'"$module"'/|' <<<"$files" | sort -u | grep -xF "$all" | grep -v '/cmd/internal/' || true)
  ! has '^(cluster|fsm|hsm|vault|transport|cmd/internal/node|go[.])' || raced=$(printf '%s\n' "$node" "$raced" | awk '!seen[$0]++')
  parts=("${quick[@]}")
  ! has '[.]go$|^go[.]|/testdata/|^cmd/manual/|^scripts/dear' || parts+=(dear)
  ! has '[.]go$|^go[.]' || parts+=(vet)
  ! has '[.]proto$|[.]pb[.]go$|^buf|^scripts/(tools|generate)' || parts+=(generate)
  ! has '[.]go$|^go[.]' || parts+=(static)
  ! has '^hsm/|^go[.]' || parts+=(portable soaks)
  ! has '^scripts/(release|build|package/)|^SECURITY' || parts+=(release)
  [ -z "$raced" ] || parts+=(race)
  ! grep -qxF "$node" <<<"$raced" || parts+=(full)
  ! has '^(cmd|cluster|fsm|hsm|vault|transport)/|^go[.]' || parts+=(e2e chaos)
  ! has '^(cmd|transport)/|^go[.]|^Dockerfile|^docker-compose|^scripts/(image|compose)' || parts+=(compose)
  ! has '^(interop|transport|scripts/package/helm)/|^cmd/(internal/cli|manual|conclave-acme)/' || parts+=(interop)
}

# run PART: each in a shell of its own, which ends at the first command that fails.
run() {
  local start code
  start=$(date +%s)
  printf '\n== %s: %s\n' "$1" "${what[$1]}"
  set +e
  (set -e; "part_$1")
  code=$?
  set -e
  if [ "$code" -ne 0 ]; then
    printf '\n%s FAILED after %d s\n' "$1" $(($(date +%s) - start))
    exit 1
  fi
  times+=("$(printf '%-10s %4d s' "$1" $(($(date +%s) - start)))")
}

# Tests of real clusters mostly wait. So the parts that only compute run beside them, on the time that they leave, and what later parts need is compiled.
patient=(vet static release)
begin_beside() {
  local part
  beside=$(mktemp)
  (
    renice -n 19 -p "$BASHPID" >/dev/null
    ! chosen race || go test -vet=off -race -exec true ${raced:-$(packages)} >/dev/null || true
    ! chosen portable || CGO_ENABLED=0 go build -o /dev/null ./cmd/conclave || true
    for part in "${patient[@]}"; do ! chosen "$part" || run "$part"; done
  ) >"$beside" 2>&1 &
  beside_pid=$!
  trap 'kill "$beside_pid" 2>/dev/null || true; rm -f "$beside"' EXIT
}

end_beside() {
  local start=$SECONDS code=0
  wait "$beside_pid" || code=1
  cat "$beside"
  rm -f "$beside"
  trap - EXIT
  times+=("$(printf '%-10s %4d s more for: %s' beside $((SECONDS - start)) "${patient[*]}")")
  return $code
}

chosen() { [[ " ${parts[*]} " == *" $1 "* ]]; }

list() {
  local part
  for part; do printf '  %-10s %s\n' "$part" "${what[$part]}"; done
}

main() {
  local parts=("${quick[@]}") raced='' times=() begin part left=()
  begin=$(date +%s)
  case ${1:-} in
    '') ;;
    parts) list "${quick[@]}" "${rest[@]}"; return ;;
    all) parts=(format "${rest[@]}") ;;
    changed) choose "${2:-$(git rev-list -1 --before=yesterday HEAD)}" ;;
    *) parts=("$@") ;;
  esac
  for part in "${parts[@]}"; do
    [ -n "${what[$part]:-}" ] || { echo "there is no part $part; there are:"; list "${quick[@]}" "${rest[@]}"; exit 2; }
  done
  install_packages "${packages[@]}"
  go version
  for part in "${quick[@]}" "${rest[@]}"; do
    chosen "$part" || continue
    if chosen e2e && [[ " ${patient[*]} " == *" $part "* ]]; then continue; fi
    [ "$part" != e2e ] || begin_beside
    run "$part"
  done
  ! chosen e2e || end_beside
  printf '\n== time\n'
  printf '%s\n' "${times[@]}"
  printf '%-10s %4d s\n' together $(($(date +%s) - begin))
  for part in "${rest[@]}"; do chosen "$part" || left+=("$part"); done
  [ ${#left[@]} -eq 0 ] || { printf '\n== not run\n'; list "${left[@]}"; }
}

main "$@"
