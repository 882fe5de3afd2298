# Runs the chosen parts, and reports the time of each.

chosen() { [[ " ${parts[*]} " == *" $1 "* ]]; }

# list PART… describes them.
list() {
  local part
  for part; do printf '  %-14s %s\n' "$part" "${what[$part]}"; done
}

# run PART gives it a shell of its own, which ends at the first command that fails. A failure does not keep later parts from running.
run() {
  local start=$SECONDS code result=ok
  printf '\n== %s: %s\n' "$1" "${what[$1]}"
  set +e
  (
    set -e
    if [ -n "${row[$1.package]:-}" ]; then part_product "$1"; else "part_$1"; fi
  )
  code=$?
  set -e
  [ "$code" -eq 0 ] || result=FAILED
  printf '%-14s %4d s  %s%s\n' "$1" $((SECONDS - start)) "$result" "${2:+, $2}" | tee -a "$work/times"
}

# run_in_background PART… starts them at the lowest priority, in a process group that ends with this script.
run_in_background() {
  local part
  set -m
  (
    set +m
    renice -n 19 -p "$BASHPID" >/dev/null
    compile_ahead >/dev/null 2>&1
    for part; do run "$part" "in the background"; done
  ) </dev/null >"$work/background.log" 2>&1 &
  background_pid=$!
  set +m
}

run_chosen() {
  local begin=$SECONDS part front=() back=() left=() overlap=''
  work=$(mktemp -d) background_pid=''
  trap '[ -z "$background_pid" ] || kill -- "-$background_pid" 2>/dev/null || true; rm -rf "$work"' EXIT
  : >"$work/times"
  ./scripts/packages.sh
  go version

  # Tests of real clusters mostly wait, so parts that only compute use the time that they leave.
  ! chosen e2e || overlap=" ${background[*]} "
  for part in "${quick[@]}" "${slow[@]}" "${products[@]}"; do
    if ! chosen "$part"; then
      [[ " ${quick[*]} " == *" $part "* ]] || left+=("$part")
    elif [[ $overlap == *" $part "* ]]; then
      back+=("$part")
    else
      front+=("$part")
    fi
  done
  for part in "${front[@]}"; do
    [ "$part" != e2e ] || run_in_background "${back[@]}"
    run "$part"
  done
  if [ -n "$background_pid" ]; then
    wait "$background_pid" || echo "the parts in the background were interrupted: FAILED" >>"$work/times"
    background_pid=''
    cat "$work/background.log"
  fi

  [ ${#left[@]} -eq 0 ] || printf '\n== not run (./scripts/test.sh parts describes them)\n%s\n' "${left[*]}"
  printf '\n== time\n'
  cat "$work/times"
  printf '%-14s %4d s\n' together $((SECONDS - begin))
  ! grep -q FAILED "$work/times"
}
