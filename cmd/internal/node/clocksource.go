package node

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/process/bootclock"
)

const clockSourceFile = "sys/devices/system/clocksource/clocksource0/current_clocksource"

// warnOfClockSource says at start what no comparison of clocks on this machine can show later. root is "/" but in tests.
func warnOfClockSource(root string, log *slog.Logger) {
	b, err := os.ReadFile(filepath.Join(root, clockSourceFile))
	if err != nil {
		return // not Linux, or hidden: nothing is known
	}
	if source := strings.TrimSpace(string(b)); bootclock.StopsWithGuest(source) {
		log.Warn("the clock source may stand still while the hypervisor stops this machine, and leases rest on it; "+
			"use tsc, or keys of a class with strict leases", "clock_source", source)
	}
}
