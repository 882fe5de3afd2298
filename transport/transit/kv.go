package transit

import (
	"context"
	"encoding/hex"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transit/numbered"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// kv answers the two reads of Vault's KV engine that MariaDB's plug-in sends. They are a view of KMIP objects: see package numbered.
type kv struct{ *request }

// kvPattern is that of every route below. The list of promised interfaces is read from the literals in the table.
const kvPattern = "data/*"

var kvEngine = []route{
	{get, "data/*", string(fsm.OpFetch), by(kv.read)},
	{put, "data/*", never, refuses(errNoKVWrite)},
	{remove, "data/*", never, refuses(errNoKVWrite)},
}

var errNoKVWrite = invalid("Conclave has no KV engine and stores no values, so nothing was done. " +
	"Create and rotate MariaDB's keys with conclave kmip: see conclave help mariadb")

// find returns the routes of MOUNT/data/NUMBER. It is asked after the other engines, whose paths keep their meaning.
func (r kv) find(path string) (place, []route) {
	parts := split(path)
	n := len(parts) - 2
	if n < 1 || n > maxParts || parts[0] == "sys" || parts[0] == "auth" || !numbered.IsNumber(parts[n+1]) {
		return place{}, nil
	}
	at, routes := fitting(kvEngine, parts[n:])
	at.mountPath, at.folder = strings.Join(parts[:n], "/"), folderOf(r.namespace, parts[:n])
	return at, routes
}

// KVMount returns the mount at which a folder's objects are read. It returns false if that path belongs to another engine.
func KVMount(folder string) (string, bool) {
	r, mount := &request{door: &door{system: system}}, folder
	if folder == "transit" || strings.HasSuffix(folder, "/transit") { // see folderOf
		mount += "/transit"
	}
	at, routes := r.locate(mount + "/data/1")
	return mount, routes != nil && routes[0].pattern == kvPattern && at.folder == folder
}

// Fragile reports whether a request reads a key for MariaDB, which can crash on an error status but uses its cache if it gets no answer.
func Fragile(r *http.Request) bool {
	_, routes := kv{new(request)}.find(strings.TrimPrefix(r.URL.Path, Prefix))
	return r.Method == get && routes != nil
}

func (r kv) read(ctx context.Context) (any, error) {
	asked := r.number("version")
	if r.err != nil {
		return nil, r.err
	}
	folder, err := numbered.Read(ctx, r.keys, r.folder)
	if err != nil {
		return nil, err
	}
	v, err := folder.Latest(r.name)
	if is(err, kind.NotFound) {
		for _, k := range folder.Scheduled(r.name) {
			// The fetch is refused, which holds the destruction. Without the latest version, the database would never ask for the others.
			fetched, _ := r.objects.FetchObject(ctx, &vaultpb.ObjectRequest{Key: k.GetName()})
			clear(fetched.GetSecret())
		}
	}
	if err == nil && asked != 0 {
		v, err = folder.Earlier(v, asked)
	}
	if err != nil {
		return nil, err
	}
	fetched, err := r.objects.FetchObject(ctx, &vaultpb.ObjectRequest{Key: v.Key.GetName()})
	if err != nil {
		return nil, err
	}
	defer clear(fetched.GetSecret())
	return object{
		"data": object{"data": hex.EncodeToString(fetched.GetSecret())},
		"metadata": object{
			"version": v.Number, "created_time": v.Key.GetCreatedAt().AsTime().Format(time.RFC3339Nano), "deletion_time": "", "destroyed": false,
		},
	}, nil
}

// addOptions marks the tuning of a mount as that of KV version 2, if the caller sees a numbered key in it.
func (r kv) addOptions(ctx context.Context, folder string, tuning object) error {
	f, err := numbered.Read(ctx, r.keys, folder)
	if f.HasKeys() {
		options := object{}
		recorded, _ := tuning["options"].(object)
		maps.Copy(options, recorded)
		options["version"], tuning["options"] = "2", options
	}
	if is(err, kind.InvalidArgument) { // the folder is too large, which does not concern its transit keys
		return nil
	}
	return err
}

// electionWait is longer than an election, and shorter than the 15 seconds after which MariaDB's plug-in gives up.
const electionWait, electionPoll = 12 * time.Second, 100 * time.Millisecond

// patiently is answer, but repeats MariaDB's two requests while the node has no leader or no lease. A server that is starting has
// no cache, and does not retry.
func (r *request) patiently(ctx context.Context, found route) (any, error) {
	tune := strings.HasPrefix(found.pattern, "sys/mounts/") && strings.HasSuffix(r.path, "/tune")
	if found.method != get || (!tune && found.pattern != kvPattern) {
		return r.answer(ctx, found)
	}
	for end := time.Now().Add(electionWait); ; {
		answer, err := r.answer(ctx, found)
		if !is(err, kind.Unavailable) || time.Now().After(end) {
			return answer, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(electionPoll):
		}
	}
}
