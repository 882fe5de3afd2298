package p11

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxVersions bounds the key versions on the token. Programs read every object before they sign, so they are slow long before.
const maxVersions = 1000

// algorithms are those of the token's keys. Not Ed25519: p11-kit does not pass CKM_EDDSA on, and one such key makes openssl's engine overlook all others.
var algorithms = []string{"rsa-2048", "rsa-3072", "rsa-4096", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521"}

// catalog turns the cluster's keys and the folder of certificates into objects.
type catalog struct {
	cfg Config

	mu       sync.Mutex
	known    map[origin]*version // of the last reading, to spare a call for each public half; it is replaced, never changed
	troubles []string            // of the last search, which are in the log
}

// origin tells versions apart, also one that got the number of a version that a restore has lost.
type origin struct {
	key     string // its id
	number  uint32
	created time.Time
}

// reading is what the token has at one moment.
type reading struct {
	objects  []*object
	troubles []error  // what was asked for and is left out
	skipped  []string // files in the folder of certificates that are not named like one
}

// objects reads the catalog for a search. It logs each trouble when it begins.
func (c *catalog) objects(ctx context.Context) ([]*object, error) {
	found, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	var now []string
	for _, trouble := range found.troubles {
		now = append(now, trouble.Error())
	}
	for _, path := range found.skipped {
		now = append(now, fmt.Sprintf("%s: only files that end in %s are read", path, strings.Join(certificateExtensions, ", ")))
	}
	c.mu.Lock()
	told := c.troubles
	c.troubles = now
	c.mu.Unlock()
	for _, trouble := range now {
		if !slices.Contains(told, trouble) {
			c.cfg.Logger.Warn("left off the token", "err", trouble)
		}
	}
	return found.objects, nil
}

func (c *catalog) read(ctx context.Context) (reading, error) {
	keys, troubles, err := c.keys(ctx)
	if err != nil {
		return reading{}, err
	}
	c.mu.Lock()
	before := c.known
	c.mu.Unlock()
	known := map[origin]*version{}
	var versions []*version
	var objects []*object
	for _, k := range keys {
		for _, of := range offered(k) {
			from := origin{k.GetId(), of.GetVersion(), of.GetCreatedAt().AsTime()}
			v := before[from]
			if v == nil {
				reply, err := c.cfg.Client.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: k.GetName(), Version: of.GetVersion()})
				if err != nil && !aboutOneKey(err) {
					return reading{}, err
				}
				if err == nil {
					v, err = newVersion(k.GetName(), of, reply.GetPem())
				}
				if err != nil {
					troubles = append(troubles, fmt.Errorf("%s: %w", labelOf(k.GetName(), of.GetVersion()), err))
					continue
				}
			}
			known[from], versions, objects = v, append(versions, v), append(objects, v.pair...)
		}
	}
	c.mu.Lock()
	before, c.known = c.known, known
	c.mu.Unlock()
	for from, v := range before {
		if known[from] == nil {
			c.cfg.Logger.Warn("taken off the token: the version is out of use, or the credential may no longer see the key", "key", v.label)
		}
	}
	certificates, skipped, unread := readCertificates(c.cfg.Certificates)
	return reading{append(objects, certificateObjects(versions, certificates, time.Now())...), append(troubles, unread...), skipped}, nil
}

// offered returns the versions of a key that are on the token, the oldest first: a program that takes the first key keeps it through a rotation.
// A suspended one stays, so that who uses it is told why it does not sign.
func offered(k *vaultpb.Key) (all []*vaultpb.KeyVersion) {
	for _, v := range k.GetVersions() {
		if advice.KindOf(k).IsVisibleTo(fsm.ProtocolPKCS11) && (v.GetState() == "active" || v.GetState() == "suspended") {
			all = append(all, v)
		}
	}
	return all
}

// reportIfScheduled tells the cluster that a program has sought a version by its label, if that version awaits destruction. The program
// finds no key, so it never gets as far as the refused signature that would hold the destruction.
func (c *catalog) reportIfScheduled(ctx context.Context, template []condition) {
	at := slices.IndexFunc(template, func(wanted condition) bool { return wanted.attribute == ckaLabel })
	if at < 0 || c.cfg.DryRun {
		return
	}
	label := string(template[at].value)
	name, _, _ := strings.Cut(label, "@")
	if fsm.ValidKeyName(name) != nil || (len(c.cfg.Keys) > 0 && !slices.Contains(c.cfg.Keys, name)) {
		return
	}
	reply, _ := c.cfg.Client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name}) // the program gets the answer to its search in any case
	k := reply.GetKey()
	for _, v := range k.GetVersions() {
		scheduled := fsm.StateNamed(v.GetState()) == fsm.StateDestroyScheduled
		if scheduled && labelOf(name, v.GetVersion()) == label && slices.Contains(algorithms, k.GetAlgorithm()) {
			// The cluster refuses this. The program neither chooses the data nor sees the reply.
			_, _ = c.cfg.Client.Sign(ctx, &vaultpb.SignRequest{Name: name, Version: v.GetVersion(), Data: []byte("a program seeks this key")})
		}
	}
}

// aboutOneKey reports whether the other keys can be offered in spite of err.
func aboutOneKey(err error) bool {
	return slices.Contains([]kind.Kind{kind.NotFound, kind.Denied, kind.KeyState, kind.InvalidArgument}, kind.Of(err))
}

// keys asks the cluster for the keys to offer.
func (c *catalog) keys(ctx context.Context) (keys []*vaultpb.Key, troubles []error, err error) {
	versions := 0
	add := func(k *vaultpb.Key) error {
		if n := len(offered(k)); n != 0 {
			keys, versions = append(keys, k), versions+n
		}
		if versions > maxVersions {
			return kind.New(kind.Limit, fmt.Sprintf("there are more than %d versions of signing keys, which is the limit of a token; name the keys with --offer, or deactivate old versions", maxVersions), nil)
		}
		return nil
	}
	if len(c.cfg.Keys) == 0 {
		query := &vaultpb.ListKeysRequest{Algorithms: algorithms, PageSize: maxVersions}
		for page, err := range client.Pages(ctx, c.cfg.Client.ListKeys, query, func(q *vaultpb.ListKeysRequest, t string) { q.PageToken = t }) {
			if err != nil {
				return nil, nil, err
			}
			for _, k := range page.GetItems() {
				if err := add(k); err != nil {
					return nil, nil, err
				}
			}
		}
	}
	for i, name := range c.cfg.Keys {
		if slices.Index(c.cfg.Keys, name) < i {
			continue
		}
		reply, err := c.cfg.Client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
		switch k := reply.GetKey(); {
		case aboutOneKey(err):
			troubles = append(troubles, fmt.Errorf("%s: %w", name, err))
		case err != nil:
			return nil, nil, err
		case !slices.Contains(algorithms, k.GetAlgorithm()):
			troubles = append(troubles, kind.New(kind.Unsupported, fmt.Sprintf("%s is a key for %s; the token has keys for %s", name, k.GetAlgorithm(), strings.Join(algorithms, ", ")), nil))
		case len(offered(k)) == 0:
			troubles = append(troubles, kind.New(kind.KeyState, name+" has no active version with a private half",
				map[string]string{kind.MetaTry: suggest.Command("conclave key show %s", name)}))
		default:
			if err := add(k); err != nil {
				return nil, nil, err
			}
		}
	}
	return keys, troubles, nil
}
