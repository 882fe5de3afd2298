# Finds the inputs of a part, and remembers with which inputs it has passed.

# imported [-test] PACKAGE… prints patterns for the files that go into these packages of the main module, and into those that they import.
# Each line begins with "code", for a pattern that test files and documents must not match, or with "file".
imported() {
  go list -e -deps -f '{{if and .Module .Module.Main}}{{$dir := slice .Dir (len .Module.Dir)}}code {{$dir}}/[^/]*$
{{if ne $dir "/docs"}}{{range .EmbedFiles}}file {{$dir}}/{{.}}$
{{end}}{{end}}{{if and .ForTest (not .DepOnly)}}file {{$dir}}/([^/]*_test\.go$|testdata/)
{{end}}{{end}}' "$@" | sed 's| /| |'
}

# patterns PART prints those of all its inputs.
patterns() {
  local package=${row[$1.package]:-}
  [ -z "${row[$1.programs]:-}" ] || imported ${row[$1.programs]} || return
  [ -z "${row[$1.suites]:-}" ] || imported -test ${row[$1.suites]} || return
  words "$1" covers 'code %s'
  words "$1" fuzz 'file %s/.*[.]go$'
  words "$1" files 'file %s'
  words "$1" pages 'file docs/[a-z]+/%s[.]md$'
  words "$1" tools 'file interop/tools/%s/'
  [ -z "${row[$1.pages]:-}" ] || echo 'code cmd/manual/manualtest/'
  [ -z "$package" ] || echo "file $package/([^/]*\$|testdata/)"
  [[ $package != interop/* ]] || printf '%s\n' 'file interop/(rig/|go\.)' 'code cmd/e2e/harness/'
  [ "${row[$1.tier]:-}" != changed ] || echo 'file (go\.(mod|sum)$|scripts/(test|packages)\.sh$|scripts/test/)'
}

# inputs_among PART reads paths, one a line, and prints those that are inputs of the part.
inputs_among() {
  local all
  all=$(patterns "$1" | sort -u) || return
  patterns=$all awk '
    BEGIN {
      for (i = split(ENVIRON["patterns"], lines, "\n"); i > 0; i--)
        of[substr(lines[i], 1, 4)] = of[substr(lines[i], 1, 4)] "|" substr(lines[i], 6)
    }
    function among(kind) { return of[kind] != "" && $0 ~ "^(" substr(of[kind], 2) ")" }
    among("file") || !/_test\.go$|\/testdata\/|\.md$/ && among("code")'
}

# fingerprint PART prints a hash of its inputs, committed or not, and of the settings that change what it does.
# It fails outside a git checkout.
fingerprint() {
  local inputs file
  inputs=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard 2>/dev/null | LC_ALL=C sort | inputs_among "$1") || return
  [ -n "$inputs" ] || return
  {
    go env GOVERSION GOOS GOARCH CGO_ENABLED GOFLAGS
    echo "seed ${CONCLAVE_SEED:-} long ${CONCLAVE_LONG:-} releases ${CONCLAVE_RELEASES:-}"
    while read -r file; do [ ! -f "$file" ] || echo "$file"; done <<<"$inputs" | xargs -d '\n' sha256sum --
  } | sha256sum | cut -d ' ' -f 1
}

# The record of green runs lies in Go's build cache: a fresh clone finds it there, and a new or empty cache has none.
green=$(go env GOCACHE)/conclave-green

has_passed() {
  local hash
  hash=$(fingerprint "$1") && [ -e "$green/$1/$hash" ]
}

# note_pass PART FINGERPRINT records a green run, unless an input changed while the part ran.
note_pass() {
  [ "$(fingerprint "$1")" = "$2" ] || return 0
  mkdir -p "$green/$1" && : >"$green/$1/$2"
}

# slice_of_commit prints the slice of the rotation that the hash of HEAD chooses.
slice_of_commit() {
  local commit
  commit=$(git rev-parse --quiet --verify HEAD 2>/dev/null) ||
    { echo "the commit's hash chooses the slice, and this is no git checkout; name one: slice=1" >&2; return 2; }
  echo $((16#${commit:0:8} % $(slices) + 1))
}
