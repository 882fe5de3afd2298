# Runs parts, each in a process of its own.

perform() {
  export CONCLAVE_PART=$1 # internal/testgate then fails a test that would be skipped by accident
  if declare -F "part_$1" >/dev/null; then "part_$1"
  elif [ -n "${row[$1.fuzz]:-}" ]; then ./scripts/fuzz.sh ${row[$1.fuzz]}
  else run_package "$1"
  fi
}

# process_tree PID prints that process and its descendants. A part has no process group of its own, because sudo could not
# ask for a password there.
process_tree() {
  local pid
  echo "$1"
  for pid in $(grep -lsE "^PPid:\s+$1\$" /proc/[0-9]*/status | cut -d / -f 3); do process_tree "$pid"; done
}

interrupt() {
  [ -z "$child" ] || kill $(process_tree "$child") 2>/dev/null || true
  wait
  exit 130
}

prepare() {
  work=$(mktemp -d)
  child=''
  trap 'rm -rf "$work"' EXIT
  trap interrupt INT TERM HUP
  ./scripts/packages.sh
  go version
}

# run PART SEED sets result, and took to the seconds that it took. The part ends at the first command that fails.
run() {
  local start=$SECONDS out=$work/$1.$2.out
  printf '\n== %s (seed %s): %s\n' "$1" "$2" "${what[$1]}" >"$out"
  # Bash makes a background process ignore these signals, and tests send them to their programs.
  CONCLAVE_SEED=$2 env --default-signal=INT,QUIT bash scripts/test.sh --child "$work" "$1" >>"$out" 2>&1 &
  child=$!
  tail -n +1 -f -s 0.1 --pid=$child "$out" & # a pipe would stay open for as long as any process that the part left behind
  if ! wait $child; then result=FAILED
  elif grep -q ': NOT RUN' "$out"; then result=NOT-RUN
  else result=passed
  fi
  child=''
  took=$((SECONDS - start))
  wait $! || true
  printf '%-15s %5d s  %s\n' "$1" $took $result | tee -a "$work/times"
  [ $result != FAILED ] || failed_tests "$out" | sed "s/^/$1: /" >>"$work/failures"
}

# failed_tests FILE prints the package and the name of each test that failed in the output of go test. A timeout, a panic outside a
# test and a build error have no line "--- FAIL", so the package's own line stands in. Without any, it prints the output's last line.
failed_tests() {
  awk '
    function note(name) { if (name != "" && !(name in seen)) { seen[name]; names[count++] = name } }
    function flush(package,    i) {
      for (i = 0; i < count; i++) print package names[i]
      found += count; count = 0; split("", seen)
    }
    NF { last = $0 }
    /^ *--- FAIL: / { note($3) }
    running && /^\t\t/ { note($1 " (timed out)"); next }
    { running = /^\trunning tests:/ }
    /^FAIL\t/ {
      if (count == 0) note($3 ~ /^\[/ ? $3 " " $4 : "(outside its tests)")
      flush($2 " ")
    }
    END { flush(""); if (!found) print last }' "$1"
}

# show_failures ends a run, because a failure is hard to find in the output above it.
show_failures() { [ ! -s "$work/failures" ] || { printf '\n== failed\n'; cat "$work/failures"; }; }

# how_to_repeat SEED PART…
how_to_repeat() { echo "To repeat what failed: ${CONCLAVE_LONG:+CONCLAVE_LONG=1 }./scripts/test.sh --seed $*"; }

# run_parts PART… runs all of them, and fails if any of them failed.
run_parts() {
  local name failed=()
  prepare
  for name; do
    run_and_record "$name" "$seed"
    [ $result != FAILED ] || failed+=("$name")
  done
  printf '\n== time\n'
  printf '%-15s %5d s\n' together $SECONDS | cat "$work/times" -
  show_failures
  [ ${#failed[@]} -eq 0 ] || { how_to_repeat "$seed" "${failed[@]}"; return 1; }
}
