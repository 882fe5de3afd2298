# Finds the inputs of a part.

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
  [ -z "${row[$1.programs]:-}${row[$1.suites]:-}" ] || echo 'file go\.(mod|sum)$'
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
    $0 == "scripts/test/results.txt" { next }
    among("file") || !/_test\.go$|\/testdata\/|\.md$/ && among("code")'
}

# fingerprint PART prints a hash of its row, its function and its input files, committed or not, and the number of those files.
# The hash is the same on every machine. The function fails outside a git checkout.
fingerprint() {
  local inputs file sum
  inputs=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard 2>/dev/null | LC_ALL=C sort | inputs_among "$1") || return
  sum=$({
    echo "${definition[$1]} $(declare -f "part_$1") ${CONCLAVE_RELEASES:-}" | tr -d ' ;\n' # versions of bash lay functions out differently
    while read -r file; do [ ! -f "$file" ] || echo "$file"; done <<<"$inputs" | xargs -r -d '\n' sha256sum --
  } | sha256sum) && echo "${sum:0:16} $(wc -l <<<"$inputs")"
}
