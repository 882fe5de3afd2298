# The release gate. It has two rules:
#
#   1. The parts of .ci/run, and those in the list "promises", have passed with seed 1 on the files of this commit.
#   2. Every other part has passed on an ancestor since the previous release. No failure of any part, with any seed, stands.
#
# A failure stands until its part passes with the same seed, on the same files or on a later commit.
# The results are those of the tracked file and of this machine: see results.sh.

# first_rule prints its parts. It reads .ci/run, so that the two cannot differ. Without -r, read joins continued lines.
first_rule() {
  local command names name
  {
    while read command names; do [ "$command" != ./scripts/test.sh ] || printf '%s\n' ${names:-"${quick[@]}"}; done <.ci/run
    printf '%s\n' "${promises[@]}"
  } | while read -r name; do
    [ -n "${what[$name]:-}" ] || refuse "there is no part $name; correct .ci/run, or the list \"promises\" in scripts/test/parts.sh"
    echo "$name"
  done
}

# prepare_gate sets what the rules depend on. It is called directly, because bash would ignore its failure inside a substitution.
prepare_gate() {
  local previous history
  [ -n "$tested" ] || refuse "the release gate needs a git checkout"
  . scripts/test/released.sh
  previous=$(newest_release | cut -d ' ' -f 2)
  [ "$(git rev-parse --is-shallow-repository)" = false ] && git merge-base --is-ancestor "$previous" HEAD 2>/dev/null ||
    refuse "the release gate needs the whole history, with the previous release, ${previous:0:8}; run git fetch --unshallow"
  exact=$(first_rule)
  check_tracked
  history=$(git log --topo-order --reverse --format='%T %H old' "$previous" &&
    git log --topo-order --reverse --format='%T %H recent' "$previous..HEAD")
  # Lines of "SOURCE COMMIT AGE", oldest first.
  ancestors=$(cut -d ' ' -f 1 <<<"$history" | sources | paste -d ' ' - <(cut -d ' ' -f 2- <<<"$history"))
}

# check_tracked refuses a line that is no result, because it may have been a failure.
check_tracked() {
  local result='[a-z0-9-]+ [0-9]+L? [0-9a-f]{12} (passed|FAILED) [0-9]+ [0-9T:.-]{23}Z( after-failure)?' damaged
  [ -e $tracked ] && damaged=$(grep -n -m 1 -vxE "#.*|$result|" $tracked) || return 0
  refuse "$tracked:$damaged: this is not a result; after a merge, keep the lines of both sides and delete the conflict markers"
}

# judge prints the lines of standing after the word "show", and the results that the tracked file needs after the word "keep".
judge() {
  {
    sed 's/^/ancestor /' <<<"$ancestors"
    known_results | sed 's/^/result /'
    printf 'exact %s\n' $exact
    printf 'part %s\n' "${every[@]}"
  } | awk -v tested="$tested" '
    BEGIN { tested = tested "" } # a hash can look like a number
    function show(line, text,    field) {
      split(line, field)
      print "show", $2, ($2 in exact ? 1 : 2), field[3], (field[4] in commit ? commit[field[4]] : "-"), field[6], text
    }
    # The tracked file drops a failure that a pass has cleared, so the pass says if it was on the same files.
    function keep(line,    field) {
      split(line, field)
      print "keep", field[2], field[3], field[4], field[5], field[6], field[7] (retried(line) ? " after-failure" : "")
    }
    function retried(line,    field) {
      split(line, field)
      return field[5] == "passed" && (field[2] " " field[3], field[4]) in failed
    }
    # The files of the previous release stay old, although a later commit that changes only the results has them too.
    $1 == "ancestor" { source = $2 ""; place[source] = NR; commit[source] = substr($3, 1, 8); if (!(source in age)) age[source] = $4 }
    $1 == "exact" { exact[$2] }

    # A run that was stopped, or could not run here, neither undoes a pass nor hides a failure.
    $1 == "result" && $5 != "passed" && $5 != "FAILED" { if ($3 == "1" && $4 == tested) attempt[$2] = $0; next }
    $1 == "result" {
      run = $2 " " $3
      if (!(run in known)) { known[run]; seeds[$2] = seeds[$2] " " $3 }
      if ($5 == "FAILED" || $8 == "after-failure") failed[run, $4]
      # A failure outside this history counts, or amending or rebasing its commit would hide it. A pass there does not count.
      if (!($4 in place)) { if ($5 == "FAILED") outside[run] = $0; else if ($3 == "1") elsewhere[$2] = $0; next }
      if ($5 == "passed") delete outside[run]
      if (place[$4] >= newest[run]) { newest[run] = place[$4]; verdict[run] = $0 }
    }

    $1 == "part" {
      pass = outdated = ""; failing = 0
      count = split(seeds[$2], seed)
      for (i = 1; i <= count; i++) {
        run = $2 " " seed[i]
        line = run in outside ? outside[run] : verdict[run]
        if (!split(line, result)) continue
        if (result[5] == "FAILED") { show(line, "FAILED"); keep(line); failing += seed[i] == "1" || !($2 in exact) }
        else if ($2 in exact ? (seed[i] == "1" && result[4] == tested) : age[result[4]] == "recent") {
          if (pass == "" || seed[i] == "1") pass = line
        } else if (seed[i] == "1") outdated = line
      }
      if (outdated == "" && !failing) outdated = elsewhere[$2] # it does not count, but it shows how long the part takes
      if (pass outdated != "") keep(pass != "" ? pass : outdated)
      if (pass != "") show(pass, "passed" (retried(pass) ? ", after a failure" : ""))
      else if (failing) next # the run that clears the failure also satisfies the rule
      else if ($2 in attempt) { split(attempt[$2], result); show(attempt[$2], result[5]) }
      else if (outdated != "") show(outdated, "outdated")
      else show("result " $2 " 1 - - 0", "not started")
    }'
}

# standing prints "PART RULE SEED COMMIT SECONDS RESULT" for each part, and for each further failure that stands.
# The gate is passed if every RESULT begins with "passed".
standing() { judge | sed -n 's/^show //p'; }

# remaining prints PART:SEED for all that the gate still needs. Failures come first, so that the run after a fix tries the fix.
# The first rule comes last, because a fix for any other part would discard its results.
remaining() {
  standing | awk '$6 !~ /^passed/ { print ($6 == "FAILED" ? 3 : $2), $1 ":" $3 }' | sort -s -r -k 1,1 | cut -d ' ' -f 2
}

# long_form SEED prints the value of CONCLAVE_LONG that repeats a run.
long_form() { [[ $1 != *L ]] || echo 1; }

run_all() {
  local steps step
  [[ $seed == 1 && -z ${CONCLAVE_LONG:-} ]] ||
    refuse "the gate chooses its own seeds and forms; to search with others, name the parts: ./scripts/test.sh --seed $seed seeded"
  representative || refuse "the gate counts only whole parts on a commit; correct the above, or run parts by name"
  prepare_gate
  steps=$(remaining)
  echo "You can interrupt this command, and run it again to continue. To continue on another machine, run"
  echo "./scripts/test.sh record, and commit $tracked."
  prepare
  for step in $steps; do
    seed=${step#*:}
    CONCLAVE_LONG=$(long_form "$seed") run_and_record "${step%:*}" "${seed%L}"
    unchanged || refuse "the checkout changed while ${step%:*} ran; commit or undo that, and run this command again"
  done
  echo
}

# report fails unless the source in the checkout has passed the gate.
report() {
  local rows name rule part_seed at took result left format='%-15s %4s %9s  %-8s %7s  %s\n'
  prepare_gate
  rows=$(standing)
  printf "$format" part rule seed commit seconds result
  while read -r name rule part_seed at took result; do
    printf "$format" "$name" "$rule" "$part_seed" "$at" "$took" "$result"
  done <<<"$rows"
  echo
  ./scripts/patches.sh || true # the list informs whoever makes the release, and is no condition
  echo
  while read -r name _ part_seed _ _ result; do
    [ "$result" != FAILED ] || CONCLAVE_LONG=$(long_form "$part_seed") how_to_repeat "${part_seed%L}" "$name"
  done <<<"$rows"
  awk '
    { parts[$1] = $2; if ($6 ~ /^passed/) seconds[$2] += $5; else open[$1] }
    END {
      for (part in parts) { all[parts[part]]++; if (!(part in open)) done[parts[part]]++ }
      for (rule = 1; rule <= 2; rule++)
        printf "Rule %d: %d of %d parts have passed, in %d minutes.\n", rule, done[rule], all[rule], seconds[rule] / 60 + 0.5
    }' <<<"$rows"
  left=$(remaining)
  [ -z "$left" ] || { echo "To run the others: ./scripts/test.sh all"; return 1; }
  unchanged
  echo "$(git rev-parse --short=8 HEAD) has passed the release gate."
}

# record rewrites the tracked file with each part's latest pass and the failures that stand. A run in progress continues.
record() {
  local text
  prepare_gate
  text=$(
    echo "# The release gate's results: part, seed, source, result, seconds and time. ./scripts/test.sh record writes this file."
    judge | sed -n 's/^keep //p' | LC_ALL=C sort
  )
  [[ ! -e $tracked || $text != "$(<$tracked)" ]] || { echo "There are no new results to record."; return; }
  echo "$text" >$tracked
  echo "The results are in $tracked. Commit it with your next change."
}
