# The table of the test suite's parts. Its rows are in parts.sh and products.sh:
#
#   part NAME DESCRIPTION FIELD=VALUE…
#
# What it runs: the function part_NAME, or else what these fields say.
#   fuzz          the directories whose fuzz targets it fuzzes
#   package       the directory whose Go tests it runs
#   tests         their names, where parts share a package; by default, all of the package
#   install       Debian packages to install, as scripts/packages.sh describes them
#   unpack        Debian packages of servers, which are only unpacked
#   containers    those of its tests that need root and a Docker engine
#
# A part with property tests or fault campaigns has seeded=yes, so that the word seeded chooses it for a search with a new seed.
# A part that cannot run on this machine prints "WHAT: NOT RUN" and succeeds. It has not passed.

every=()
declare -A what row

part() {
  local field
  every+=("$1")
  what[$1]=$2
  for field in "${@:3}"; do
    [[ $field =~ ^(seeded|fuzz|package|tests|install|unpack|containers)= ]] ||
      { echo "part $1 has an unknown field: $field" >&2; exit 2; }
    row[$1.${field%%=*}]=${field#*=}
  done
}

# words PART FIELD prints the field's words, one a line. Unlike word splitting, this leaves their patterns alone.
words() {
  local all word
  read -ra all <<<"${row[$1.$2]:-}"
  for word in "${all[@]}"; do echo "$word"; done
}

# having FIELD PATTERN prints the parts whose field matches the glob pattern.
having() {
  local name
  for name in "${every[@]}"; do [[ ${row[$name.$1]:-} != $2 ]] || echo "$name"; done
}
