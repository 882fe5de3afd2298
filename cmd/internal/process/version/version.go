// Package version names the running program. The release number is in the file VERSION, which the packaging scripts read too.
package version

import (
	_ "embed"
	"runtime/debug"
	"strings"

	"golang.org/x/mod/module"
)

//go:embed VERSION
var number string

// String returns the release number, such as "0.3". Between releases, it returns the next number followed by "-dev".
func String() string { return strings.TrimSpace(number) }

// Commit returns the commit that the program was built from, or "" if the build did not record it.
func Commit() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	return commitOf(info)
}

func commitOf(info *debug.BuildInfo) string {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	// go install builds outside a checkout, but the module version of an untagged commit ends with the start of its hash.
	if commit, err := module.PseudoVersionRev(info.Main.Version); err == nil {
		return commit
	}
	return ""
}
