# The table of the test suite's parts. Its rows are in parts.sh and products.sh:
#
#   part NAME DESCRIPTION FIELD=VALUE…
#
# When it runs. A part without a tier runs in CI when it is due, or when time is left; see results.sh.
#   tier=quick    in every run of ./scripts/test.sh
#   tier=gate     in every run of CI
#
# Its inputs. Paths are extended regular expressions, which match the beginning of a file's path.
#   programs      Go packages, with all that they import; not their tests, and not the manual that the program embeds
#   suites        Go packages, with their tests, their test data and all that those import
#   covers        paths of code; not its tests
#   files         paths of any files
#   pages         the manual pages whose examples it runs
#   tools         the programs in interop/tools that it builds
#
# What it runs: the function part_NAME, or else what these fields say.
#   fuzz          the directories whose fuzz targets it fuzzes
#   package       the directory whose Go tests it runs; its files are inputs too
#   tests         their names, where parts share a package; by default, all of the package
#   install       Debian packages to install, as scripts/packages.sh describes them
#   unpack        Debian packages of servers, which are only unpacked
#   containers    those of its tests that need root and a Docker engine
#
# A part that cannot run on this machine prints "WHAT: NOT RUN" and succeeds. It stays due.

every=()
declare -A what definition row

part() {
  local field
  every+=("$1")
  what[$1]=$2 definition[$1]=${*:3}
  for field in "${@:3}"; do
    [[ $field =~ ^(tier|programs|suites|covers|files|pages|tools|fuzz|package|tests|install|unpack|containers)= ]] ||
      { echo "part $1 has an unknown field: $field" >&2; exit 2; }
    row[$1.${field%%=*}]=${field#*=}
  done
}

# words PART FIELD [FORMAT] prints the field's words, one a line. Unlike word splitting, this leaves their patterns alone.
words() {
  local all word
  read -ra all <<<"${row[$1.$2]:-}"
  for word in "${all[@]}"; do printf "${3:-%s}\n" "$word"; done
}

# having FIELD PATTERN prints the parts whose field matches the glob pattern.
having() {
  local name
  for name in "${every[@]}"; do [[ ${row[$name.$1]:-} != $2 ]] || echo "$name"; done
}
