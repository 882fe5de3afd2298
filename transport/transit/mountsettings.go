package transit

import (
	"context"
	"maps"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// settingForm is the JSON type of a setting.
type settingForm int

const (
	settingFlag settingForm = iota // Vault takes these only when a mount is enabled, although its client sends one with each tuning
	settingText
	settingList
)

// inertSettings have no effect here. They are recorded and read back, because Terraform otherwise plans to change or replace the mount
// each time.
var inertSettings = []struct {
	name string
	form settingForm
	top  bool // a mount's description has it at the top, and not in config
}{
	{"local", settingFlag, true},
	{"seal_wrap", settingFlag, true},
	{"external_entropy_access", settingFlag, true},
	{"plugin_version", settingText, true},
	{"force_no_cache", settingFlag, false},
	{"listing_visibility", settingText, false},
	{"identity_token_key", settingText, false},
	{"token_type", settingText, false},
	{"audit_non_hmac_request_keys", settingList, false},
	{"audit_non_hmac_response_keys", settingList, false},
	{"passthrough_request_headers", settingList, false},
	{"allowed_response_headers", settingList, false},
	{"allowed_managed_keys", settingList, false},
	{"delegated_auth_accessors", settingList, false},
}

func valuesOf(all []*vaultpb.Label, name string) (values []string) {
	for _, l := range all {
		if l.GetName() == name {
			values = append(values, l.GetValue())
		}
	}
	return values
}

// option is one of the options of the request's mount, or "".
func (r *request) option(name string) string {
	return append(valuesOf(r.mount.GetOptions(), name), "")[0]
}

// describeSettings adds a record's options and inert settings to the description of its mount. m may be nil.
func describeSettings(m *vaultpb.Mount, top, config object) {
	for _, setting := range inertSettings {
		into, values := config, valuesOf(m.GetSettings(), setting.name)
		if setting.top {
			into = top
		}
		switch {
		case values == nil:
		case setting.form == settingFlag:
			into[setting.name] = true
		case setting.form == settingText:
			into[setting.name] = values[0]
		default:
			into[setting.name] = values
		}
	}
	options := object{}
	for _, l := range m.GetOptions() {
		options[l.GetName()] = l.GetValue()
	}
	if len(options) > 0 {
		top["options"] = options
	}
}

// readSettings puts the options and inert settings of a request into a record, and keeps those that the request does not mention.
// It returns the names of the inert settings that were set.
func (r mounts) readSettings(m *vaultpb.Mount, config *params) (inert []string) {
	// Vault merges options. Terraform always sends all of them, and could then never remove one.
	for _, p := range []*params{config, r.params} {
		if !p.has("options") {
			continue
		}
		options := p.pairs("options")
		m.Options = nil
		for _, name := range slices.Sorted(maps.Keys(options)) {
			m.Options = append(m.Options, &vaultpb.Label{Name: name, Value: options[name]})
		}
	}
	var settings []*vaultpb.Label
	enabling := config != r.params
	for _, setting := range inertSettings {
		values := valuesOf(m.GetSettings(), setting.name)
		for _, p := range []*params{r.params, config} {
			if setting.form == settingFlag && !enabling || !p.has(setting.name) {
				continue
			}
			if values = setting.form.read(p, setting.name); values != nil {
				inert = append(inert, setting.name)
			}
		}
		for _, value := range values {
			settings = append(settings, &vaultpb.Label{Name: setting.name, Value: value})
		}
	}
	m.Settings = settings
	return slices.Compact(inert)
}

// read returns nil for a setting that is false or empty.
func (f settingForm) read(p *params, name string) []string {
	switch {
	case f == settingFlag && p.flag(name):
		return []string{"true"}
	case f == settingText && p.text(name) != "":
		return []string{p.text(name)}
	case f == settingList && len(p.texts(name)) > 0:
		return p.texts(name)
	}
	return nil
}

// setTuned stores a record, and warns if its class destroys versions.
func (r mounts) setTuned(ctx context.Context, m *vaultpb.Mount) error {
	err := r.setMount(ctx, m)
	if err == nil {
		r.noteDestroyingClass(ctx, m)
	}
	return err
}

// noteDestroyingClass says so if the mount's keys get a class that destroys versions. A caller who may not read the class learns of
// it when they create a key.
func (r mounts) noteDestroyingClass(ctx context.Context, m *vaultpb.Mount) {
	for _, option := range m.GetOptions() {
		if option.GetName() != fsm.MountClass {
			continue
		}
		reply, _ := r.classes.GetClass(ctx, &vaultpb.GetClassRequest{Name: option.GetValue()})
		if warning := advice.DestroyingClass(reply.GetClass()); warning != "" {
			r.notices = append(r.notices, warning)
		}
	}
}
