package dev

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/ports"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/tpm/swtpm"
	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// layout is where everything of a dev cluster lies.
type layout struct{ dir string }

func (l layout) secrets() string           { return filepath.Join(l.dir, "dev-secrets") }
func (l layout) secret(name string) string { return filepath.Join(l.secrets(), name) }
func (l layout) binary() string            { return filepath.Join(l.dir, "bin", "conclave") }
func (l layout) node(id string) string     { return filepath.Join(l.dir, id) }
func (l layout) config(id string) string   { return filepath.Join(l.node(id), "node.yaml") }
func (l layout) log(id string) string      { return filepath.Join(l.node(id), "server.log") }
func (l layout) pid(id string) string      { return filepath.Join(l.node(id), "pid") }
func (l layout) membership(id string) string {
	return filepath.Join(l.node(id), "data", "membership.json")
}
func (l layout) custodian(name string) string { return l.secret(name + ".custodian") }

// DefaultDir is $XDG_STATE_HOME/conclave/dev.
func DefaultDir() (string, error) {
	state := os.Getenv("XDG_STATE_HOME")
	if state == "" || !filepath.IsAbs(state) { // the specification says to ignore relative ones
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("no home directory for the cluster's state; give --dir: %w", err)
		}
		state = filepath.Join(home, ".local", "state")
	}
	return filepath.Join(state, "conclave", "dev"), nil
}

// checkRelease refuses a cluster of another release. It comes before anything is written: DIR/bin may hold the only program that runs it.
func (l layout) checkRelease() error {
	for i := 1; i <= maxNodes; i++ {
		if err := datadir.Check(filepath.Join(l.node("n"+strconv.Itoa(i)), "data")); err != nil {
			return fmt.Errorf("%w. For a new cluster, give another --dir", err)
		}
	}
	return nil
}

// prepare makes the folders, and copies this program to DIR/bin, because the one that runs may be a temporary file of the go
// command.
func (l layout) prepare() error {
	for _, d := range []string{l.dir, l.secrets(), filepath.Dir(l.binary())} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			return err
		}
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if self == l.binary() {
		return nil
	}
	return copyFile(self, l.binary())
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	tmp := to + ".tmp"
	out, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	return os.Rename(tmp, to) // a running program cannot be written over
}

// ErrRunning: another dev runs on the folder.
var ErrRunning = errors.New("already running")

// lock makes this the only dev on the folder. The file holds the pid; the lock goes with the process.
func (l layout) lock() (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(l.dir, "dev.pid"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := filelock.Try(f); err != nil {
		b, _ := io.ReadAll(io.LimitReader(f, 32))
		return nil, errors.Join(fmt.Errorf("conclave dev is %w on %s with pid %s; stop it first, or give another --dir", ErrRunning, l.dir, string(b)), f.Close())
	}
	if err := f.Truncate(0); err != nil {
		return nil, err
	}
	_, err = f.WriteAt([]byte(strconv.Itoa(os.Getpid())), 0)
	return f, err
}

// place is where a node listens.
type place struct {
	ID      string `json:"id"`
	API     string `json:"api"`
	Cluster string `json:"cluster"`
	Gossip  string `json:"gossip"`
	KMIP    string `json:"kmip"`
	HSM     string `json:"hsm,omitempty"` // hsmSoft if empty
}

// kept are the nodes of earlier starts with the addresses that they had.
func (l layout) kept() ([]place, error) {
	var kept []place
	b, err := os.ReadFile(l.ports())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(b, &kept); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", l.ports(), err)
	}
	return kept, nil
}

func (l layout) ports() string { return filepath.Join(l.dir, "ports.json") }

// places returns the nodes' kinds of HSM and their addresses: those of the last start, with another port where one is taken now. Nodes that an earlier
// dev left behind have ended before the ports are tried. The reservation is to last as long as the nodes may start.
func (l layout) places(ctx context.Context, count int, kinds []string) ([]place, *ports.Reservation, error) {
	kept, err := l.kept()
	if err != nil {
		return nil, nil, err
	}
	if err := l.leftovers(ctx, kept); err != nil {
		return nil, nil, err
	}
	switch {
	case count == 0 && len(kept) != 0:
		count = len(kept)
	case count == 0:
		count = defaultNodes
	case len(kept) != 0 && len(kept) != count:
		return nil, nil, fmt.Errorf("%s holds a cluster of %d nodes; start it with --nodes %d, or give another --dir", l.dir, len(kept), len(kept))
	}
	known := len(kept)
	for i := known; i < count; i++ {
		kept = append(kept, place{ID: "n" + strconv.Itoa(i+1)})
	}
	if err := equip(kept, known, kinds); err != nil {
		return nil, nil, err
	}
	reserved, err := assign(kept)
	if err != nil {
		return nil, nil, err
	}
	b, err := json.MarshalIndent(kept, "", "  ")
	if err == nil {
		err = wholefile.Replace(l.ports(), b) // whole or not at all: a damaged file ends the next start
	}
	if err != nil {
		return nil, nil, errors.Join(err, reserved.Close())
	}
	return kept, reserved, nil
}

// assign keeps the ports that are free and picks others for the rest.
func assign(places []place) (*ports.Reservation, error) {
	var addrs []string
	for _, p := range places {
		addrs = append(addrs, p.API, p.Cluster, p.Gossip, p.KMIP)
	}
	r, err := ports.Keep(addrs)
	if err != nil {
		return nil, err
	}
	for i := range places {
		p, own := &places[i], r.Addrs[4*i:]
		p.API, p.Cluster, p.Gossip, p.KMIP = own[0], own[1], own[2], own[3]
	}
	return r, nil
}

// writeConfig writes a node's configuration anew at every start: ports may have changed.
func (l layout) writeConfig(p place, all []place, first bool, module string) error {
	if err := os.MkdirAll(l.node(p.ID), 0o700); err != nil {
		return err
	}
	peers := map[string]string{}
	for _, other := range all {
		if other.ID != p.ID {
			peers[other.ID] = other.Cluster
		}
	}
	section, err := l.hsm(p, module)
	if err != nil {
		return err
	}
	doc := map[string]any{
		"node": p.ID, "datacenter": "dev", "data_dir": "data", "backup": "none",
		"api": map[string]string{"bind": p.API}, "cluster": map[string]any{"bind": p.Cluster}, "gossip": map[string]string{"bind": p.Gossip},
		"kmip":  map[string]string{"bind": p.KMIP},
		"peers": peers,
		"seal":  "peers",
		"hsm":   section,
		"log":   map[string]string{"format": "text"},
	}
	if !first {
		doc["join"] = map[string]string{"token_file": l.secret(p.ID + ".token")}
	}
	b, err := yaml.Marshal(doc)
	if err != nil {
		return err
	}
	return wholefile.Replace(l.config(p.ID), append([]byte("# written by conclave dev at every start\n"), b...))
}

// writeEnv writes a file of export lines that a shell can read. name is the stem of the client's key and certificate.
func (l layout) writeEnv(file, name string, places []place) error {
	var addrs, kmip []string
	for _, p := range places {
		addrs, kmip = append(addrs, p.API), append(kmip, p.KMIP)
	}
	lines := []struct{ name, value string }{
		{"CONCLAVE_ADDR", strings.Join(addrs, ",")},
		{"CONCLAVE_KMIP_ADDR", strings.Join(kmip, ",")},
		{"CONCLAVE_CACERT", l.secret("ca.crt")},
		{"CONCLAVE_CERT", l.secret(name + ".crt")},
		{"CONCLAVE_KEY", l.secret(name + ".key")},
	}
	var b strings.Builder
	for _, v := range lines {
		fmt.Fprintf(&b, "export %s=%s\n", v.name, suggest.POSIX.Quote(v.value))
	}
	// Before what the shell that reads it has. An empty element, which an empty rest would leave, stands for the current folder.
	fmt.Fprintf(&b, "export PATH=%s\"${PATH:+:$PATH}\"\n", suggest.POSIX.Quote(filepath.Dir(l.binary())))
	return wholefile.Replace(filepath.Join(l.dir, file), []byte(b.String()))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Kinds of HSM that a demonstration can have.
const (
	hsmSoft    = "soft"
	hsmSoftHSM = "softhsm"
	hsmSWTPM   = "swtpm"
)

var hsmKinds = []string{hsmSoft, hsmSoftHSM, hsmSWTPM}

// softHSMModules is where SoftHSM is looked for.
var softHSMModules = token.SoftHSMModules

// equip gives each node its kind of HSM. The first known ones have theirs already: a node's keys do not move.
func equip(places []place, known int, kinds []string) error {
	if len(kinds) > 1 && len(kinds) != len(places) {
		return fmt.Errorf("%w: --hsm names %d kinds for %d nodes; give one for all, or one for each", ErrOptions, len(kinds), len(places))
	}
	for i := range places {
		p := &places[i]
		kind := hsmSoft
		if len(kinds) != 0 {
			kind = kinds[min(i, len(kinds)-1)]
		}
		had := p.HSM
		if had == "" {
			had = hsmSoft
		}
		switch {
		case !slices.Contains(hsmKinds, kind):
			return fmt.Errorf("%w: --hsm %q; use one of: %s", ErrOptions, kind, strings.Join(hsmKinds, ", "))
		case i < known && len(kinds) != 0 && kind != had:
			return fmt.Errorf("%w: %s has its keys in %s; start it with that, or give another --dir", ErrOptions, p.ID, had)
		case i >= known:
			p.HSM = kind
		}
	}
	return nil
}

// needModule finds SoftHSM's library if a node uses it.
func (d *dev) needModule() (string, error) {
	if !slices.ContainsFunc(d.places, func(p place) bool { return p.HSM == hsmSoftHSM }) {
		return "", nil
	}
	if d.opt.Module != "" {
		return filepath.Abs(d.opt.Module)
	}
	return token.FindSoftHSM(softHSMModules)
}

func (l layout) softHSM(id string) string { return filepath.Join(l.node(id), "softhsm") }

// hsm is the section of a node's configuration.
func (l layout) hsm(p place, module string) (map[string]any, error) {
	pin := map[string]string{"file": l.secret(p.ID + ".pin")}
	if p.HSM == hsmSWTPM {
		sealed := map[string]map[string]string{"sealed_by": {"tpm": swtpm.Socket(l.tpm(p.ID))}}
		return map[string]any{"type": config.SoftType, "pin": pin, "soft": sealed}, nil // any: a YAML section
	}
	if p.HSM != hsmSoftHSM {
		return map[string]any{"type": config.SoftType, "pin": pin}, nil
	}
	env, err := token.SoftHSM(l.softHSM(p.ID))
	if err != nil {
		return nil, err
	}
	return map[string]any{"type": config.PKCS11Type, "pin": pin, "pkcs11": map[string]any{
		"module": module, "token": "conclave-" + p.ID, "environment": env,
	}}, nil
}

// makeToken initialises a node's SoftHSM token, in a folder of the node's own, unless that was done at an earlier start.
func (l layout) makeToken(p place) error {
	if p.HSM != hsmSoftHSM {
		return nil
	}
	so := config.PIN{File: l.secret(p.ID + ".so-pin")}
	if _, err := token.WritePIN(so.File); err != nil {
		return err
	}
	cfg, err := config.Load(l.config(p.ID))
	if err != nil {
		return err
	}
	pin, err := so.Read()
	if err != nil {
		return err
	}
	defer clear(pin)
	_, err = token.Initialize(cfg, pin, slog.New(slog.DiscardHandler))
	if errors.Is(err, hsm.ErrTokenExists) {
		return nil
	}
	return err
}
