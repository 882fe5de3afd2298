# Runs parts within the budget, and reports on each.

perform() {
  if declare -F "part_$1" >/dev/null; then "part_$1"
  elif [ -n "${row[$1.fuzz]:-}" ]; then ./scripts/fuzz.sh ${row[$1.fuzz]}
  else run_package "$1"
  fi
}

# run PART gives it a process of its own, which ends at the first command that fails, and records the result.
run() {
  local start=$SECONDS allowed=0 stop=--foreground result=passed took part_seed
  look_up "$1"
  part_seed=$(lines | awk -v part="$1" -v seed="${seed:-1}" '$1 == part && $3 == "FAILED" { seed = $5 } END { print seed }')
  [ "$state" != FAILED ] || part_seed=$last_seed
  if [[ -n $budget && -z ${row[$1.tier]:-} ]]; then
    # The last duration says little about a machine with empty caches, so the part is also stopped when the budget ends.
    allowed=$((budget - SECONDS)) stop=--kill-after=10
    if [[ $allowed -le 0 || ($allowed -le $last_seconds && $state != FAILED) ]]; then left+=("$1"); return; fi
  fi
  printf '\n== %s (seed %s): %s\n' "$1" "$part_seed" "${what[$1]}" >"$work/$1.out"
  CONCLAVE_SEED=$part_seed timeout $stop $allowed bash scripts/test.sh --child "$work" "$1" >>"$work/$1.out" 2>&1 &
  child=$!
  tail -n +1 -f -s 0.1 --pid=$child "$work/$1.out" & # a pipe would stay open for as long as any process that the part left behind
  wait $child || result=FAILED
  child='' took=$((SECONDS - start))
  wait $! || true
  # A part that had printed a failure before it was stopped has failed.
  if [[ $result == FAILED && (-n $interrupted || ($allowed -gt 0 && $took -ge $allowed)) ]] &&
    ! grep -qE '^(--- FAIL|panic: |fatal error: )' "$work/$1.out"; then
    result=stopped left+=("$1")
  fi
  [ $result != passed ] || ! grep -q ': NOT RUN' "$work/$1.out" || result=NOT-RUN
  printf '%-15s %5d s  %s\n' "$1" $took $result | tee -a "$work/times"

  [ "$(fingerprint "$1")" = "$hash $breadth" ] || hash=unknown # an input changed while the part ran
  if [ $result = stopped ]; then
    record "$1" "$last_hash" "$last_result" $((took > last_seconds ? took : last_seconds)) "$last_seed" "$last_date"
  elif [[ $state != FAILED || $result != NOT-RUN ]]; then
    record "$1" "$hash" $result $took "$part_seed" "$(date -u +%FT%TZ)"
  fi
}

# run_parts PART… fails if the last result of any of them is a failure, even if the budget left that part out.
run_parts() {
  local name left=()
  work=$(mktemp -d) child='' interrupted=''
  trap 'rm -rf "$work"' EXIT
  trap 'interrupted=1; [ -n "$child" ] || exit 130; kill $child 2>/dev/null || true' INT TERM HUP
  printf '\n== time\n' >"$work/times"
  ./scripts/packages.sh
  go version
  for name; do run "$name"; [ -z "$interrupted" ] || exit 130; done

  [ ${#left[@]} -eq 0 ] || { printf '\n== left out for lack of time; all but those that have passed are due\n'; list "${left[@]}"; }
  printf '%-15s %5d s\n' together $SECONDS | cat "$work/times" -
  results | awk -v parts=" $* " '$3 == "FAILED" && index(parts, " " $1 " ") {
    failed = 1; print "To repeat what failed: ./scripts/test.sh --seed " $5, $1 } END { exit failed }'
}
