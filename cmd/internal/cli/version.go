package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/conclave-vault/conclave/cmd/internal/process/version"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// Build describes what this program was built from.
func Build() Object {
	o := Object{
		{"version", version.String()}, {"commit", version.Commit()}, {"modified", false},
		{"go", runtime.Version()}, {"platform", runtime.GOOS + "/" + runtime.GOARCH}, {"cgo", false},
		{"formats", fmt.Sprintf("up to feature level %d; opens or migrates the data of earlier releases", fsm.FeatureLevel)},
		{"fips_module", hsm.GoModule()}, {"outside_fips_module", hsm.OutsideGoModule()},
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return o
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.modified":
			o[2].Value = s.Value == "true"
		case "CGO_ENABLED":
			o[5].Value = s.Value == "1"
		}
	}
	return o
}
