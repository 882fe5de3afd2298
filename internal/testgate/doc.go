// Package testgate decides which tests run. It has two aims: "go test ./..." must pass on any machine that has Go, and scripts/test.sh must
// not skip a test by accident. Only tests import it.
//
// A long test skips itself if [testing.Short] is true. In a package whose TestMain calls [Long], -short is the default. You ask for
// the long tests with -short=false, by naming tests with -run, or with CONCLAVE_LONG, which also lengthens them.
//
// A test that needs an external program or file calls [NeedProgram], [NeedFile] or [Missing], and is skipped on a machine without it.
//
// scripts/test.sh runs the tests in named parts, and there both kinds of skip are failures. Each part must ask explicitly for either the
// long or the short tests, and must have installed what those tests need.
package testgate

import "os"

// currentPart returns the name of the part of scripts/test.sh that is running this test, or "" if the test runs outside that script.
func currentPart() string { return os.Getenv("CONCLAVE_PART") }
