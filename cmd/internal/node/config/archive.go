package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Archive has the node copy its logs elsewhere, and remove old files of its usage log; the zero value: it does neither.
type Archive struct {
	// Directory receives the archive. Give either directory, or write and read.
	Directory string `yaml:"directory"`
	// Write is a program and its arguments. It gets each file on standard input, and {name} in an argument is replaced by the file's name.
	Write []string `yaml:"write"`
	// Read is a program and its arguments that print the file {name}.
	Read []string `yaml:"read"`
	// Every is the age at which a record is copied. Default: 1h.
	Every time.Duration `yaml:"every"`
	// Keep is how long files of the usage log stay on the node while there is room. Default: 720h.
	Keep time.Duration `yaml:"keep"`
	// KeepEvents is how long events of the lifecycle log stay on the node. Default: without limit.
	KeepEvents time.Duration `yaml:"keep_events"`
}

// Defaults of an archive.
const (
	DefaultArchiveEvery = time.Hour
	DefaultArchiveKeep  = 30 * 24 * time.Hour
)

// maxArchiveEvery keeps a typing error from leaving records on one disk for weeks.
const maxArchiveEvery = 24 * time.Hour

// Wanted reports whether the node has an archive.
func (a Archive) Wanted() bool { return a.Directory != "" || len(a.Write) > 0 }

func (a Archive) validate() error {
	named := func(command []string) bool {
		return len(command) > 1 && slices.ContainsFunc(command[1:], func(a string) bool { return strings.Contains(a, BackupName) })
	}
	switch program := len(a.Write)+len(a.Read) > 0; {
	case !program && a.Directory == "" && a.Every == 0 && a.Keep == 0 && a.KeepEvents == 0:
		return nil
	case program == (a.Directory != ""):
		return errors.New("archive: give either directory, or write and read")
	case program && !(named(a.Write) && named(a.Read)):
		return fmt.Errorf("archive: give both write and read, each with %s in an argument; a file counts as archived only when it was read back", BackupName)
	case a.Every != 0 && (a.Every < time.Second || a.Every > maxArchiveEvery):
		return fmt.Errorf("archive.every: %s; use 1s to %s, or leave it out for %s", a.Every, maxArchiveEvery, DefaultArchiveEvery)
	case a.Keep != 0 && a.Keep < time.Second:
		return fmt.Errorf("archive.keep: %s; use 1s or more, or leave it out for %s", a.Keep, DefaultArchiveKeep)
	case a.KeepEvents != 0 && a.KeepEvents < time.Second:
		return fmt.Errorf("archive.keep_events: %s; use 1s or more, or leave it out to keep all events on the node", a.KeepEvents)
	}
	return nil
}
