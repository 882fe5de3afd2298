# Prints "PACKAGE TEST" for each test in the given files that skips itself under -short; see slow_tests in parts.sh.
# It fails for a skip that it cannot attribute to a test, because no part would run that test.

function fail(message) { print message > "/dev/stderr"; failed = 1 }

FNR == 1 {
  dir = FILENAME
  sub(/(\/testdata)?\/[^\/]*$/, "", dir)
  name = end = ""
}

FILENAME ~ /\.txtar$/ {
  if ($0 ~ /^\[short\] +(skip|stop)/) {
    name = FILENAME
    gsub(/^.*\/|\.txtar$/, "", name)
    scripts[FILENAME] = dir
    print module "/" dir, "TestScripts/" name
  }
  next
}

/^func / { name = $2; sub(/\(.*/, "", name) }
/^func TestScripts\(/ { runs_scripts[dir] = 1 }

# The block ends at the closing brace that is indented like its "if".
/^\t+if .*testing\.Short\(\)/ { end = $0; sub(/if .*/, "}", end); next }
end != "" && index($0, end) == 1 { end = "" }

end != "" && /\.Skip(f|Now)?\(/ && !/the part race runs it/ {
  if (name ~ /^(Test|Fuzz)/) print module "/" dir, name
  else if (name !~ /^Benchmark/) fail(FILENAME ":" FNR ": skip under -short in the test function itself, not in a helper")
}

END {
  for (file in scripts) if (!(scripts[file] in runs_scripts)) fail(file ": a slow script needs a TestScripts in " scripts[file])
  exit failed
}
