// Package testgate decides which tests run, so that "go test ./..." passes on any machine with Go while scripts/test.sh skips nothing
// by accident. Only tests import it.
//
// A long test skips itself if [testing.Short] is true. In a package whose TestMain calls [Long], -short is the default. You ask for
// the long tests with -short=false, by naming tests with -run, or with CONCLAVE_LONG, which also lengthens them.
//
// A test that needs more than Go calls [NeedProgram], [NeedFile] or [Missing], and is skipped on a machine that lacks it.
//
// In a part of scripts/test.sh, both kinds of skip are failures: a part must ask for either the long or the short tests, and it has
// installed what they need.
package testgate

import "os"

// currentPart returns the part of scripts/test.sh that runs this test, or "".
func currentPart() string { return os.Getenv("CONCLAVE_PART") }
