package token

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/fips"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// SoftFile is the embedded token's file in a node's data folder.
const SoftFile = datadir.TokenFile

// Token is an opened token with the port to its keys, which only the guard uses.
type Token interface {
	hsm.Token
	keyuse.Port
}

// opener is one opening of a node's token.
type opener struct {
	cfg     config.Config
	log     *slog.Logger
	id      string // tells this opening from others in the record of attempts
	server  bool   // nobody attends it, and a supervisor repeats it after a failure
	careful bool   // see pkcs11.Options
	foreign bool   // the data directory belongs to another program, so attempts are recorded outside it
}

func newOpener(cfg config.Config, log *slog.Logger) opener {
	return opener{cfg: cfg, log: log, id: rand.Text()}
}

// looking returns the opener of a diagnostic command.
func looking(cfg config.Config) opener {
	o := newOpener(cfg, slog.New(slog.DiscardHandler))
	o.careful = true
	return o
}

// Open opens the node's token. An error that is fs.ErrNotExist says that there is none, or no keys of a node on it.
func Open(cfg config.Config, log *slog.Logger) (Token, error) {
	o := newOpener(cfg, log)
	return o.withPIN(o.open)
}

// OpenForeign is Open for the node of another release. Logging in to its device writes nothing to its data directory.
func OpenForeign(cfg config.Config) (Token, error) {
	o := newOpener(cfg, slog.New(slog.DiscardHandler))
	o.foreign = true
	return o.withPIN(o.open)
}

// OpenForServer is Open for the server, or OpenOrCreate if it is joining. It logs in to a device only if the data directory can record
// the attempt.
func OpenForServer(cfg config.Config, joining bool, log *slog.Logger) (Token, error) {
	o := newOpener(cfg, log)
	if o.server = true; joining {
		return o.withPIN(o.openOrCreate)
	}
	return o.withPIN(o.open)
}

// Look opens the node's token for a program that is not its server: a device's PIN is not tried where a wrong one was given before, and a device
// need not hold keys of a node yet: then Identity and Exchange are nil. In the place of an embedded token that is not made yet it opens one that
// leaves nothing. With thorough a device also generates what takes minutes. ErrInterrupted: it does not find out which of two PINs is right.
func Look(cfg config.Config, thorough bool) (t Token, err error) {
	if _, err := os.Lstat(softPath(cfg)); cfg.HSM.Type == config.SoftType && errors.Is(err, fs.ErrNotExist) {
		t, err := passing(cfg)
		return gated(cfg, t, err)
	}
	if file := cfg.HSM.PIN.File; file != "" {
		statNext := func(file string) (fs.FileInfo, error) { return os.Lstat(Next(file)) }
		if _, err := stall.Read(context.Background(), file, statNext); err == nil {
			return nil, fmt.Errorf("%w: the token's PIN is in either %s or %s; to determine which, "+
				"start the node or run: conclave hsm change-pin", ErrInterrupted, file, Next(file))
		}
	}
	s, err := read(cfg.HSM.PIN, userPIN)
	if err != nil {
		return nil, err
	}
	defer clear(s.pin)
	if o := looking(cfg); cfg.HSM.Type == config.SoftType {
		t, err = o.openSoft(s.pin)
	} else {
		opt := o.options(s)
		opt.Thorough = thorough
		t, err = found(pkcs11.Open(opt, s.pin))
	}
	return gated(cfg, t, err)
}

// passing makes an embedded token whose file is gone when it is returned.
func passing(cfg config.Config) (Token, error) {
	dir, err := os.MkdirTemp("", "conclave-probe-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	pin, err := RandomPIN()
	if err != nil {
		return nil, err
	}
	return found(soft.Create(filepath.Join(dir, SoftFile), pin, looking(cfg).softOptions(nil)))
}

// OpenOrCreate opens the node's token, or makes its keys if there are none: for a node that is about to found or to join a cluster. A PIN for a
// new embedded token must not be easy to guess.
func OpenOrCreate(cfg config.Config, log *slog.Logger) (Token, error) {
	o := newOpener(cfg, log)
	return o.withPIN(o.openOrCreate)
}

func (o opener) openOrCreate(s stored) (Token, error) {
	if err := os.MkdirAll(o.cfg.DataDir, 0o700); err != nil {
		return nil, err
	}
	t, err := o.open(s)
	switch {
	case errors.Is(err, pkcs11.ErrNoKeys):
		return found(pkcs11.Create(o.options(s), s.pin))
	case errors.Is(err, fs.ErrNotExist) && o.cfg.HSM.Type == config.SoftType:
		if textfile.IsBigEndian(s.pin) && !o.server { // nobody attends a server, and a replaced pod must start with the PIN that it had
			return nil, ErrBigEndian
		}
		if err := chosen(o.cfg, s.pin); err != nil {
			return nil, fmt.Errorf("%w; if the file in hsm.pin.file does not exist, it is created with a random PIN", err)
		}
		return found(soft.Create(softPath(o.cfg), s.pin, o.softOptions(nil)))
	}
	return t, err
}

// Initialize makes a token on the first free slot of the module (C_InitToken), with the label and the user PIN of the configuration, whose file is
// made if it is not there: then madePIN is true. hsm.ErrTokenExists if there is a token of that label.
func Initialize(cfg config.Config, soPIN []byte, log *slog.Logger) (madePIN bool, err error) {
	if cfg.HSM.Type != config.PKCS11Type {
		return false, fmt.Errorf("hsm.type is %s: this command is only for a PKCS #11 token; conclave init, or joining a cluster, "+
			"creates the embedded token", cfg.HSM.Type)
	}
	if textfile.IsBigEndian(soPIN) {
		return false, fmt.Errorf("the security officer's PIN: %w", ErrBigEndian)
	}
	made, err := WritePIN(cfg.HSM.PIN.File)
	if err != nil {
		return false, err
	}
	pin, err := cfg.HSM.PIN.Read()
	if err != nil {
		return made, err
	}
	defer clear(pin)
	if textfile.IsBigEndian(pin) {
		return made, fmt.Errorf("hsm.pin: %w", ErrBigEndian)
	}
	err = pkcs11.Initialize(newOpener(cfg, log).options(stored{role: officerPIN}), soPIN, pin)
	if made && (errors.Is(err, hsm.ErrTokenExists) || errors.Is(err, hsm.ErrInput)) { // it opens nothing, and would count as a wrong try
		return false, errors.Join(err, wholefile.Remove(cfg.HSM.PIN.File))
	}
	return made, err
}

func (o opener) withPIN(use func(stored) (Token, error)) (t Token, err error) {
	err = settled(o.cfg.HSM.PIN, o.log, func(s stored) (err error) {
		t, err = use(s)
		return err
	})
	return gated(o.cfg, t, err)
}

func softPath(cfg config.Config) string { return filepath.Join(cfg.DataDir, SoftFile) }

func (o opener) open(s stored) (Token, error) {
	if o.cfg.HSM.Type == config.PKCS11Type {
		return found(pkcs11.Open(o.options(s), s.pin))
	}
	t, err := o.openSoft(s.pin)
	if err == nil && o.cfg.HSM.Soft.SealedBy.IsSet() && protection.Of(t.Info().Model) == protection.PINOnly {
		o.log.Warn("hsm.soft.sealed_by is set, but the device does not seal the keystore yet; run: conclave hsm seal")
	}
	return t, err
}

// found keeps a nil pointer from becoming a Token that is not nil.
func found[T Token](t T, err error) (Token, error) {
	if err != nil {
		return nil, err
	}
	return t, nil
}

// gated puts a token behind the gate that the configuration asks for.
func gated(cfg config.Config, t Token, err error) (Token, error) {
	if err != nil || !cfg.HSM.FIPS {
		return t, err
	}
	return fips.Gate(t), nil
}

// options selects the device of hsm.pkcs11 for a login with s.
func (o opener) options(s stored) pkcs11.Options {
	p := o.cfg.HSM.PKCS11
	opt := pkcs11.Options{
		Module: p.Module, Label: p.Token, Serial: p.Serial, Environment: p.Environment, Sessions: p.Sessions, Logger: o.log,
		Careful: o.careful,
	}
	if !s.typed {
		opt.Attempts = attempts{opener: o, module: p.Module, role: s.role, file: s.file}
	}
	return opt
}

// SoftHSMModules is where distributions put SoftHSM 2's library.
var SoftHSMModules = []string{
	"/usr/lib/softhsm/libsofthsm2.so", "/usr/lib/x86_64-linux-gnu/softhsm/libsofthsm2.so", "/usr/lib/aarch64-linux-gnu/softhsm/libsofthsm2.so",
	"/usr/lib64/pkcs11/libsofthsm2.so", "/usr/local/lib/softhsm/libsofthsm2.so", "/opt/homebrew/lib/softhsm/libsofthsm2.so",
}

// FindSoftHSM returns the first of paths that is there.
func FindSoftHSM(paths []string) (string, error) {
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", errors.New("SoftHSM 2 is not installed: install it (Debian: apt-get install softhsm2), or give --softhsm-module")
}

// SoftHSM prepares dir, which is made if missing (0700), to hold tokens of SoftHSM, and returns the environment with which the module
// finds them.
func SoftHSM(dir string) (map[string]string, error) {
	tokens, conf := filepath.Join(dir, "tokens"), filepath.Join(dir, "softhsm2.conf")
	if err := os.MkdirAll(tokens, 0o700); err != nil {
		return nil, err
	}
	text := fmt.Sprintf("directories.tokendir = %s\nobjectstore.backend = file\nlog.level = ERROR\n", tokens)
	if old, err := os.ReadFile(conf); err != nil || string(old) != text {
		if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	return map[string]string{"SOFTHSM2_CONF": conf}, nil
}

// Scratch makes a token of SoftHSM in dir, with keys of its own and random PINs that nobody learns: for measuring and trying.
func Scratch(dir, module string, random func([]byte) error) (Token, error) {
	env, err := SoftHSM(dir)
	if err != nil {
		return nil, err
	}
	so, pin := make([]byte, 16), make([]byte, 16)
	defer clear(so)
	defer clear(pin)
	if err := errors.Join(printable(so, random), printable(pin, random)); err != nil {
		return nil, err
	}
	opt := pkcs11.Options{Module: module, Label: "scratch", Environment: env}
	if err := pkcs11.Initialize(opt, so, pin); err != nil {
		return nil, err
	}
	return found(pkcs11.Create(opt, pin))
}

// printable fills b with random letters and digits, which every device takes for a PIN.
func printable(b []byte, random func([]byte) error) error {
	const alphabet = "ABCDEFGHJKLMNPQRSTUVWXYZ23456789" // 32, so that a byte's lowest five bits choose one
	err := random(b)
	for i := range b {
		b[i] = alphabet[b[i]%byte(len(alphabet))]
	}
	return err
}

// Hung reports whether a call into the token's PKCS #11 module began over two minutes ago and has not returned.
func Hung(t hsm.Token) bool {
	_, err := t.Master()
	return errors.Is(err, pkcs11.ErrHung)
}
