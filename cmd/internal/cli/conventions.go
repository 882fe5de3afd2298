package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// conventions are what users of an operating system expect of a program. They are data, so that every system's are tested on Linux.
type conventions struct {
	name          string
	runsNodes     bool
	config, state userDir // for contexts, and for sessions and checkpoints; XDG's variables take precedence on every system
	powerShell    bool    // hints are for PowerShell, and not for sh
}

// userDir is a directory at or below the one that an environment variable names.
type userDir struct{ variable, below string }

var here = conventionsOf(runtime.GOOS)

func conventionsOf(goos string) conventions {
	switch goos {
	case "windows":
		return conventions{name: "Windows", config: userDir{"APPDATA", ""}, state: userDir{"LOCALAPPDATA", ""}, powerShell: true}
	case "darwin":
		support := userDir{"HOME", "Library/Application Support"}
		return conventions{name: "macOS", config: support, state: support}
	}
	return conventions{name: "Linux", runsNodes: true, config: userDir{"HOME", ".config"}, state: userDir{"HOME", ".local/state"}}
}

// path is empty if the variable is not set.
func (d userDir) path(getenv func(string) string) string {
	if getenv(d.variable) == "" {
		return ""
	}
	return filepath.Join(getenv(d.variable), d.below)
}

// StateVariable names the environment variable that leads to the user's sessions on this system.
func StateVariable() string { return here.state.variable }

// EndsInSeparator reports whether a path is written as a directory.
func EndsInSeparator(path string) bool { return path != "" && os.IsPathSeparator(path[len(path)-1]) }

// export returns the shell's command that sets an environment variable.
func (c conventions) export(name, value string) string {
	if c.powerShell {
		return "$env:" + name + "=" + suggest.PowerShell.Quote(value)
	}
	return "export " + name + "=" + suggest.POSIX.Quote(value)
}

// hint translates a hint that begins with "export NAME=VALUE …", whose values are placeholders without spaces.
func (c conventions) hint(try string) string {
	if !c.powerShell {
		return try
	}
	return regexp.MustCompile(`^export( [A-Z_]+=\S+)+`).ReplaceAllStringFunc(try, func(found string) string {
		var commands []string
		for _, pair := range strings.Fields(found)[1:] {
			name, value, _ := strings.Cut(pair, "=")
			commands = append(commands, c.export(name, value))
		}
		return strings.Join(commands, "; ")
	})
}
