package transit

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// mounts answers the requests about mounts. A mount is a folder of keys or a CA, and works whether or not it has a record.
type mounts struct{ *request }

// engines are the types of mounts, by what the key of that name issues. An issuer of JWTs is no mount.
var engines = map[string]string{"": "transit", "x509": "pki", "ssh": "ssh"}

// checkMount reads the record of the request's mount, and refuses the request if the mount is disabled.
func (r *request) checkMount(ctx context.Context, folder string) error {
	r.unchecked = nil
	reply, err := r.keys.GetMount(ctx, &vaultpb.GetMountRequest{Folder: folder, SwitchesOnly: true})
	if r.mount = reply.GetMount(); r.mount.GetDisabled() {
		return kind.New(kind.NotFound, fmt.Sprintf("no handler for route %.200q: the mount %s/ is disabled. Its keys still exist: "+
			"enable the mount to use them again", r.path, r.mountPath), map[string]string{kind.MetaNoRoute: "true"})
	}
	return err
}

// record returns the record of a mount, or a new one.
func (r *request) record(ctx context.Context, path []string) (*vaultpb.Mount, error) {
	folder := folderOf(r.namespace, path)
	reply, err := r.keys.GetMount(ctx, &vaultpb.GetMountRequest{Folder: folder})
	return cmp.Or(reply.GetMount(), &vaultpb.Mount{Folder: folder, Path: strings.Join(slices.Concat(split(r.namespace), path), "/")}), err
}

func (r *request) setMount(ctx context.Context, m *vaultpb.Mount) error {
	_, err := r.keys.SetMount(ctx, &vaultpb.SetMountRequest{RequestId: newID(), Mount: m})
	return err
}

// engineAt is the type of a mount, as far as the caller may know it.
func (r *request) engineAt(ctx context.Context, folder string) string {
	if folder == "" {
		return engines[""]
	}
	// A list refuses nobody, so a caller without rights leaves no refusal in the log. The name itself sorts first.
	page, _ := r.keys.ListKeys(ctx, &vaultpb.ListKeysRequest{Prefix: folder, PageSize: 1})
	for _, k := range page.GetItems() {
		if k.GetName() == folder && !deleted(k) {
			return cmp.Or(engines[k.GetIssues()], engines[""])
		}
	}
	return engines[""]
}

// mountAt takes nil for a mount without a record.
func mountAt(path, engine string, m *vaultpb.Mount) object {
	config := object{
		"default_lease_ttl": m.GetDefaultLease().GetSeconds(), "max_lease_ttl": m.GetMaxLease().GetSeconds(), "force_no_cache": false,
	}
	described := object{
		"type": engine, "path": path + "/", "description": m.GetDescription(), "accessor": engine + "_" + strings.ReplaceAll(path, "/", "_"),
		"local": false, "seal_wrap": false, "external_entropy_access": false, "options": nil, "config": config,
	}
	describeSettings(m, described, config)
	return described
}

// folders lists transit/, the recorded mounts, and every folder and CA in which the caller sees a key, less those that are disabled.
func (r mounts) folders(ctx context.Context) (object, error) {
	namespace := strings.Join(split(r.namespace), "/")
	prefix := place{folder: namespace}.key()
	found := map[string]string{namespace: engines[""]} // the type, by folder
	err := r.outline(ctx, namespace, func(k *vaultpb.Key) {
		if issues := k.GetIssues(); engines[issues] != "" && issues != "" {
			found[k.GetName()] = engines[issues]
		} else if i := strings.LastIndexByte(k.GetName(), '/'); issues == "" && i > 0 && found[k.GetName()[:i]] == "" {
			found[k.GetName()[:i]] = engines[""]
		}
	})
	if err != nil {
		return nil, err
	}
	records, err := r.records(ctx, prefix)
	if err != nil {
		return nil, err
	}
	for folder := range records {
		found[folder] = cmp.Or(found[folder], engines[""])
	}
	all := object{"transit/": mountAt("transit", engines[""], nil)}
	for folder, engine := range found {
		m := records[folder]
		if m == nil { // the caller may have rights on single keys only, and then no record is listed
			reply, err := r.keys.GetMount(ctx, &vaultpb.GetMountRequest{Folder: folder, SwitchesOnly: true})
			if m = reply.GetMount(); err != nil {
				return nil, err
			}
		}
		path := strings.TrimPrefix(cmp.Or(m.GetPath(), folder)+"/", prefix)
		if path = strings.TrimSuffix(path, "/"); path == "" || folderOf(r.namespace, split(path)) != folder {
			path = strings.TrimPrefix(path+"/transit", "/") // see folderOf
		}
		if all[path+"/"] = mountAt(path, engine, m); m.GetDisabled() {
			delete(all, path+"/")
		}
	}
	return all, nil
}

// records are those below a prefix, by folder.
func (r mounts) records(ctx context.Context, prefix string) (map[string]*vaultpb.Mount, error) {
	all := map[string]*vaultpb.Mount{}
	for req := (&vaultpb.ListMountsRequest{Prefix: prefix}); ; {
		page, err := r.keys.ListMounts(ctx, req)
		for _, m := range page.GetItems() {
			all[m.GetFolder()] = m
		}
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" {
			return all, err
		}
	}
}

func (r mounts) list(ctx context.Context) (any, error) {
	all, err := r.folders(ctx)
	return twice(all), err
}

func (r mounts) visibleMounts(ctx context.Context) (any, error) {
	all, err := r.folders(ctx)
	return object{"secret": all, "auth": object{}}, err
}

// named returns the path below sys/mounts, and whether /tune follows it.
func (r mounts) named() (path []string, tune bool) {
	if last := len(r.parts) - 1; last > 0 && r.parts[last] == "tune" {
		return r.parts[:last], true
	}
	return r.parts, false
}

// enabled returns the record of a mount that is not disabled. Terraform looks for the words of the error.
func (r mounts) enabled(ctx context.Context, path []string) (*vaultpb.Mount, error) {
	m, err := r.record(ctx, path)
	if err == nil && m.GetDisabled() {
		err = invalid("No secret engine mount at %s/: it is disabled", strings.Join(path, "/"))
	}
	return m, err
}

func (r mounts) read(ctx context.Context) (any, error) {
	path, tune := r.named()
	m, err := r.enabled(ctx, path)
	if err != nil {
		return nil, err
	}
	described := mountAt(strings.Join(path, "/"), r.engineAt(ctx, m.GetFolder()), m)
	if tune {
		tuning := described["config"].(object)
		tuning["description"] = m.GetDescription()
		if len(m.GetOptions()) > 0 {
			tuning["options"] = described["options"]
		}
		if version, has := described["plugin_version"]; has {
			tuning["plugin_version"] = version
		}
		err := kv(r).addOptions(ctx, m.GetFolder(), tuning)
		return twice(tuning), err
	}
	return described, nil
}

// ofPath answers which mount a path belongs to.
func (r mounts) ofPath(ctx context.Context) (any, error) {
	whole := strings.Join(r.parts, "/")
	at, routes := r.find(whole)
	if routes == nil {
		at, _ = authority(r).find(whole)
	}
	path := cmp.Or(at.mountPath, whole)
	m, err := r.enabled(ctx, split(path))
	if err != nil {
		return nil, err
	}
	return mountAt(path, r.engineAt(ctx, m.GetFolder()), m), nil
}

// write enables a mount, or tunes it. Enabling one that is enabled is no error, so programs may ask at each start.
func (r mounts) write(ctx context.Context) (any, error) {
	path, tune := r.named()
	if tune {
		m, err := r.enabled(ctx, path)
		if err != nil {
			return nil, err
		}
		if err := r.tune(ctx, m, r.params); err != nil {
			return nil, err
		}
		return nil, r.setTuned(ctx, m)
	}
	m, err := r.record(ctx, path)
	if err != nil {
		return nil, err
	}
	switch asked, engine := r.text("type"), r.engineAt(ctx, m.GetFolder()); {
	case path[0] == "sys" || path[0] == "auth":
		r.refuse("a mount cannot begin with sys or auth")
	case asked == engine:
	case engine != engines[""]:
		r.refuse("path is already in use at %s/ by a CA, whose engine is %s", strings.Join(path, "/"), engine)
	case asked == "pki" || asked == "ssh":
		r.refuse("a mount of type %s is a CA, and there is none with this name: an administrator creates it with conclave ca create", asked)
	default:
		r.refuse("type is transit, pki or ssh: Conclave has no other secrets engine, and stores no KV values")
	}
	disabled := m.GetDisabled()
	m.Disabled, m.Path = false, strings.Join(slices.Concat(split(r.namespace), path), "/")
	if disabled {
		m.Description, m.DefaultLease, m.MaxLease, m.Options, m.Settings = "", nil, nil, nil, nil
	}
	if err := r.tune(ctx, m, r.object("config")); err != nil {
		return nil, err
	}
	if err = r.setTuned(ctx, m); !disabled && is(err, kind.Denied) {
		r.warn("the mount works without being enabled, but nothing was recorded: %s", kind.Received(err))
		return nil, nil
	}
	return nil, err
}

// tune reads the settings that a record keeps, and warns about all others. Enabling has some of them in config.
func (r mounts) tune(ctx context.Context, m *vaultpb.Mount, config *params) error {
	if r.has("description") {
		m.Description = r.text("description")
	}
	for name, into := range map[string]**durationpb.Duration{"default_lease_ttl": &m.DefaultLease, "max_lease_ttl": &m.MaxLease} {
		if text := config.text(name); text == "system" {
			*into = nil
		} else if text != "" {
			*into = durationpb.New(config.period(name))
			if (*into).AsDuration() > 0 && r.engineAt(ctx, m.GetFolder()) != engines[""] { // in Vault, it sets or limits their lifetime
				r.warn("%s does not affect certificates: set their lifetime with conclave ca template set --life and --max-life", name)
			}
		}
	}
	if inert := r.readSettings(m, config); len(inert) > 0 {
		r.warn("these settings have no effect in Conclave, and are only read back: %s", inert)
	}
	for _, option := range m.GetOptions() {
		name := option.GetName()
		granted := name == vaulttext.StrictOption && option.GetValue() == "true" // every mount behaves so
		if name != fsm.MountExportable && name != fsm.MountClass && !granted {
			r.warn("the option %.60q has no effect in Conclave, and is only read back; exportable and class have one", name)
		}
	}
	ignored := map[string]bool{}
	for _, p := range []*params{r.params, config} {
		for _, name := range p.unread() {
			if p.accept(name); !p.unset(name) {
				ignored[name] = true
			}
		}
	}
	if len(ignored) > 0 {
		r.warn("these settings have no effect in Conclave, and were not recorded: %.200s", fmt.Sprint(slices.Sorted(maps.Keys(ignored))))
	}
	return cmp.Or(r.err, config.err)
}

// disable stops this API below a mount. Unlike Vault it destroys nothing.
func (r mounts) disable(ctx context.Context) (any, error) {
	m, err := r.record(ctx, r.parts)
	if err != nil {
		return nil, err
	}
	m.Disabled = true
	return nil, r.setMount(ctx, m)
}

func (r mounts) readKeysConfig(context.Context) (any, error) {
	return object{"disable_upsert": r.mount.GetNoUpsert()}, nil
}

func (r mounts) writeKeysConfig(ctx context.Context) (any, error) {
	m, err := r.record(ctx, split(r.mountPath))
	if m.NoUpsert = r.flag("disable_upsert"); err != nil || r.err != nil {
		return nil, cmp.Or(err, r.err)
	}
	return object{"disable_upsert": m.GetNoUpsert()}, r.setMount(ctx, m)
}
