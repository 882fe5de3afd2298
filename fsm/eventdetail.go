package fsm

import (
	"slices"
	"strings"
)

// A restore needs some facts that only the text of an event has. These texts are hashed into the log, so they never change.

// setting returns the value of name=value in a detail whose values have no spaces, or "".
func (e Event) setting(name string) string {
	_, rest, _ := strings.Cut(" "+e.Detail, " "+name+"=")
	value, _, _ := strings.Cut(rest, " ")
	return value
}

// mount returns the settings that the event of a SetMount records.
func (e Event) mount() Mount {
	path := strings.TrimPrefix(e.Subject, "mount/")
	return Mount{
		Path: path, Folder: strings.TrimPrefix(strings.TrimSuffix("/"+path, "/transit"), "/"),
		Disabled: e.setting("disabled") == "true", NoUpsert: e.setting("disable_upsert") == "true",
		Options: []Label{{MountClass, e.setting(MountClass)}, {MountExportable, e.setting(MountExportable)}},
	}
}

// onlyTightens reports whether the text shows that a command which can also give access gave none.
func (e Event) onlyTightens() bool {
	switch e.Action {
	case "key.set-rules":
		return e.Detail == "change=tighter"
	case "key.update":
		return e.Detail == "never_exportable"
	case "key.budget":
		return e.From == UseLimit{}.String()
	case "key.mount":
		return e.mount().Disabled
	case "key.kmip-folder":
		return e.setting("unique_names") == "true"
	case ActionSetNetworks:
		before := strings.Split(e.setting("before"), ",")
		return !slices.ContainsFunc(strings.Split(e.setting("tang"), ","), func(n string) bool { return !slices.Contains(before, n) })
	}
	return false
}
