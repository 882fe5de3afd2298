# Runs the chosen parts, and reports the time of each.

chosen() { [[ " ${parts[*]} " == *" $1 "* ]]; }

# run PART gives it a shell of its own, which ends at the first command that fails. A failure does not keep later parts from running.
run() {
  local start=$SECONDS code result=ok inputs='' used=$work/$1.cpu cpu
  printf '\n== %s: %s\n' "$1" "${what[$1]}"
  [ "${row[$1.tier]:-}" != changed ] || inputs=$(fingerprint "$1") || true
  set +e
  (
    set -e
    trap 'times >"$used"' EXIT
    if declare -F "part_$1" >/dev/null; then
      "part_$1"
    elif [ -n "${row[$1.fuzz]:-}" ]; then
      ./scripts/fuzz.sh ${row[$1.fuzz]}
    else
      run_package "$1"
    fi
  )
  code=$?
  set -e
  if [ "$code" -ne 0 ]; then result=FAILED; elif [ -n "$inputs" ]; then note_pass "$1" "$inputs"; fi
  cpu=$(tr 'ms,' '  .' <"$used" | awk '{ sum += 60 * ($1 + $3) + $2 + $4 } END { printf "%d", sum }')
  printf '%-15s %5d s %5d s  %s%s\n' "$1" $((SECONDS - start)) "$cpu" "$result" "${2:+, $2}" | tee -a "$work/times"
}

# run_in_background PART… starts them at the lowest priority, in a process group that ends with this script.
run_in_background() {
  local name
  set -m
  (
    set +m
    renice -n 19 -p "$BASHPID" >/dev/null
    for name in "${front[@]:1}"; do ! declare -F "ahead_$name" >/dev/null || ("ahead_$name") >/dev/null 2>&1 || true; done
    for name; do run "$name" "in the background"; done
  ) </dev/null >"$work/background.log" 2>&1 &
  background_pid=$!
  set +m
}

run_chosen() {
  local begin=$SECONDS name first=() front=() back=() failed
  work=$(mktemp -d) background_pid=''
  trap '[ -z "$background_pid" ] || kill -- "-$background_pid" 2>/dev/null || true; rm -rf "$work"' EXIT
  : >"$work/times"
  ./scripts/packages.sh
  echo "$(go version), seed $CONCLAVE_SEED"

  for name in "${every[@]}"; do
    if ! chosen "$name"; then
      continue
    elif [ "${row[$name.tier]:-}" = quick ]; then
      first+=("$name")
    elif [ "${row[$name.lane]:-}" = back ]; then
      back+=("$name")
    else
      front+=("$name")
    fi
  done
  for name in "${first[@]}"; do run "$name"; done
  if [ ${#front[@]} -eq 0 ]; then
    for name in "${back[@]}"; do run "$name"; done
  else
    # Tests of real clusters often wait. The background lane uses that time, first to compile for later parts (ahead_NAME).
    run_in_background "${back[@]}"
    for name in "${front[@]}"; do run "$name"; done
    wait "$background_pid" || echo "background      was interrupted: FAILED" >>"$work/times"
    background_pid=''
    cat "$work/background.log"
  fi

  [ ${#unchanged[@]} -eq 0 ] || printf '\n== passed before with the same inputs\n%s\n' "${unchanged[*]}"
  printf '\n== time\n%-15s %7s %7s\n' part elapsed CPU
  cat "$work/times"
  printf '%-15s %5d s\n' together $((SECONDS - begin))
  failed=$(awk '/FAILED/ { print $1 }' "$work/times" | paste -sd ' ')
  [ -z "$failed" ] || { echo "To repeat what failed: ./scripts/test.sh --seed $CONCLAVE_SEED $failed"; return 1; }
}
