package fsm

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// MaxMounts bounds the recorded mounts, disabled ones included.
const MaxMounts = 10_000

// maxMountSettings limits the total size of a mount's options and settings, in bytes, so that one page of a listing of mounts fits in one
// message.
const maxMountSettings = 2 << 10

// These are the only mount options that have an effect. Vault's API applies them to each key that it creates in the mount. It does so with
// the rights of the caller who asks for the key.
const (
	MountExportable = "exportable" // true or false
	MountClass      = "class"
)

// Mount holds the settings that clients of Vault's API have made for a folder of keys or for a CA, which that API presents as a mount. A
// folder that has no Mount behaves as if every setting had its zero value. No other protocol reads these settings.
type Mount struct {
	Folder string `cbor:"1,keyasint,omitempty" level:"2"` // empty for the mount of the keys that are in no folder
	// Path is the name under which the mount is listed. It is the folder, optionally followed by "transit".
	Path        string `cbor:"2,keyasint,omitempty" level:"2"`
	Description string `cbor:"3,keyasint,omitempty" level:"2"`
	Disabled    bool   `cbor:"4,keyasint,omitempty" level:"2"` // Vault's API serves no path under this mount
	NoUpsert    bool   `cbor:"5,keyasint,omitempty" level:"2"` // encrypting with an unknown key name does not create the key
	// DefaultLease and MaxLease are stored only to be returned to clients, because the transit engine makes no leases.
	DefaultLease time.Duration `cbor:"6,keyasint,omitempty" level:"2"`
	MaxLease     time.Duration `cbor:"7,keyasint,omitempty" level:"2"`

	// Options holds the mount's options in Vault's API, sorted by name.
	Options []Label `cbor:"40,keyasint,omitempty" level:"3"`
	// Settings holds the mount's other settings in Vault's API. They have no effect, and are stored only so that clients can read them
	// back. A setting whose value is a list has one Label for each item, all with the same name.
	Settings []Label `cbor:"41,keyasint,omitempty" level:"3"`
}

// Option returns the value of an option, or "". The receiver may be nil.
func (m *Mount) Option(name string) string {
	if m != nil {
		if i := slices.IndexFunc(m.Options, func(l Label) bool { return l.Name == name }); i >= 0 {
			return m.Options[i].Value
		}
	}
	return ""
}

// EffectiveOptions lists the options that have an effect.
func (m *Mount) EffectiveOptions() []Label {
	return slices.DeleteFunc(slices.Clone(m.Options), func(l Label) bool { return l.Name != MountExportable && l.Name != MountClass })
}

// checkSettings validates a mount's options and settings. The option "class" must name an existing class, unless the option is unchanged.
// That exception lets a mount be disabled after its class was deleted.
func (m *Mount) checkSettings(s *State) error {
	size := 0
	for _, l := range slices.Concat(m.Options, m.Settings) {
		if err := validTexts("a setting of the mount", []string{l.Name, l.Value}); err != nil {
			return err
		}
		size += len(l.Name) + len(l.Value) + 1
	}
	switch class := m.Option(MountClass); {
	case size > maxMountSettings:
		return invalid("the options and settings of a mount may have at most %d bytes in total", maxMountSettings)
	case !slices.Contains([]string{"", "true", "false"}, m.Option(MountExportable)):
		return invalid("the mount's option exportable must be true or false")
	case class != s.Mount(m.Folder).Option(MountClass) && class != "" && s.Classes().Record(class) == nil:
		return invalid("the mount's option class names %q, which does not exist; see conclave class list", clip(class))
	}
	return nil
}

// Scope returns the part of the key catalog that the mount covers: its folder, or everything if the folder is empty.
func (m Mount) Scope() Scope { return cmp.Or(Scope(m.Folder), Everything) }

// Mount returns the mount of a folder, or nil if none is recorded. The result must not be modified.
func (s *State) Mount(folder string) *Mount {
	m, _ := s.mounts.Get(folder)
	return m
}

// Mounts returns all recorded mounts, sorted by folder. They must not be modified.
func (s *State) Mounts() []*Mount { return s.mounts.Values() }

// SetMount creates or replaces the Mount of a folder. It changes no key.
type SetMount struct {
	Mount Mount `cbor:"1,keyasint,omitzero"`
}

// concerns tells authorisation which folder the command affects. To disable a mount that has keys, the caller also needs the right to
// suspend keys, because disabling the mount stops the programs that use those keys.
func (c SetMount) concerns(s *State, r *Resource) {
	r.Scopes = []Scope{c.Mount.Scope()}
	inside := strings.TrimPrefix(c.Mount.Folder+"/", "/")
	if c.Mount.Disabled && (len(s.Keys(inside, "", 1)) > 0 || s.KeyRecord(KeyName(c.Mount.Folder)) != nil) {
		r.Also = []Action{ActionSuspend}
	}
}

func (c SetMount) grows(s *State) bool { return s.Mount(c.Mount.Folder) == nil }

func (c SetMount) apply(x *execution) error {
	m, was := c.Mount, x.state.Mount(c.Mount.Folder)
	if err := cmp.Or(ValidKeyName(m.Path), validText("the description", m.Description, MaxDescription), m.checkSettings(x.state)); err != nil {
		return err
	}
	switch {
	case m.Path != m.Folder && m.Path != strings.TrimPrefix(m.Folder+"/transit", "/"):
		return invalid("the path of a mount is its folder, which may be followed by /transit")
	case m.DefaultLease < 0 || m.MaxLease < 0 || m.MaxLease != 0 && m.DefaultLease > m.MaxLease:
		return invalid("the default lease of a mount is between zero and its maximum lease")
	case was == nil && x.state.mounts.Len() >= MaxMounts:
		return refuse(CodeLimit, "%d mounts are recorded, which is the limit; a mount also works without being enabled", MaxMounts)
	case was != nil && reflect.DeepEqual(*was, m):
		return nil
	}
	// Each node reads mounts from its own copy of the state, so the reply must wait until the change is in force on all nodes.
	if err := x.restrictAll(); err != nil {
		return err
	}
	x.state.mounts.Set(m.Folder, &m)
	detail := fmt.Sprintf("disabled=%t disable_upsert=%t", m.Disabled, m.NoUpsert)
	for _, option := range m.EffectiveOptions() {
		detail += " " + option.Name + "=" + Quoted(option.Value)
	}
	x.emit(Event{Subject: "mount/" + m.Path, Detail: detail})
	return nil
}

// replay repeats a SetMount during a restore, but applies only the settings that are stricter than those in the backup. It never changes
// the mount's class, because it cannot tell which of two classes is stricter.
func (c SetMount) replay(r *restore) Taken {
	was := cmp.Or(r.state.Mount(c.Mount.Folder), &Mount{Folder: c.Mount.Folder})
	m := *was
	m.Disabled, m.NoUpsert = m.Disabled || c.Mount.Disabled, m.NoUpsert || c.Mount.NoUpsert
	if m.Option(MountExportable) == "true" && c.Mount.Option(MountExportable) != "true" {
		m.Options = slices.DeleteFunc(slices.Clone(m.Options), func(l Label) bool { return l.Name == MountExportable })
	}
	if reflect.DeepEqual(m, *was) {
		return Taken{}
	}
	same := m.Disabled == c.Mount.Disabled && m.NoUpsert == c.Mount.NoUpsert && m.Option(MountClass) == c.Mount.Option(MountClass) &&
		(m.Option(MountExportable) == "true") == (c.Mount.Option(MountExportable) == "true")
	if !same {
		r.note("only its stricter settings are applied, and the mount keeps its class")
	}
	m.Path = c.Mount.Path
	return r.repeat("", SetMount{m})
}
