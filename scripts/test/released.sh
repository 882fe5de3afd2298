# Reads the table of releases for scripts, as package cmd/e2e/releases does for Go tests. Call the functions at the top of the checkout.

# upgradable_releases prints the number, the commit and the feature level of each release whose data format has a number.
upgradable_releases() { awk '!/^#/ && $3 != 0 { print $1, $2, $4 }' cmd/e2e/releases/releases.txt; }

newest_release() { upgradable_releases | tail -n 1; }

# compared_releases prints those with which a slow check compares this build.
compared_releases() {
  case ${CONCLAVE_RELEASES:-} in
    '') newest_release ;;
    older) upgradable_releases | sed '$d' ;;
    *) echo "CONCLAVE_RELEASES must be empty or \"older\", not \"$CONCLAVE_RELEASES\"" >&2; return 2 ;;
  esac
}

# released_source COMMIT prints the directory that has the release's source. Go tests build the release's program in the same
# directory, and take the same lock, so its packages are compiled once.
released_source() {
  local source=$PWD/.cache/releases/$1/source
  # A comparison that was skipped looks like one that passed, so a missing commit is a failure.
  git cat-file -e "$1^{commit}" 2>/dev/null ||
    { echo "this check needs commit ${1:0:8} from the git history; use a full clone, or run git fetch --unshallow" >&2; return 1; }
  mkdir -p "${source%/*}"
  {
    flock 9
    [ -d "$source" ] || {
      rm -rf "$source.partial" && mkdir "$source.partial" && git archive "$1" | tar -x -C "$source.partial" && mv "$source.partial" "$source"
    }
  } 9>"$source.lock" && echo "$source"
}
