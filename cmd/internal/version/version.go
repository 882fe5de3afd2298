// Package version names the running program.
package version

import "runtime/debug"

// String returns the program's module version, "(devel)" or "unknown".
func String() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Main.Version
	}
	return "unknown"
}
