package token

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/strength"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/rejoin"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// The file that hsm.pin names and the token cannot change in one step. So the new PIN is first written beside the file, then the token takes
// it, then the file gets it. Wherever that is interrupted one of the two files holds the PIN that opens the token, and the next start finds out
// which (settled).

// Next is the file with the new PIN while it is changed.
func Next(file string) string { return file + ".next" }

// ErrInterrupted: a change of the PIN was interrupted, and which of the two opens the token is not known yet.
var ErrInterrupted = errors.New("a change of the PIN was interrupted")

// ErrBigEndian refuses a new PIN from a file in big-endian UTF-16. Such a file is used byte for byte, so nobody could type its PIN. It
// matches hsm.ErrInput.
var ErrBigEndian = fmt.Errorf("%w: the file with the new PIN is in big-endian UTF-16; save it as UTF-8", hsm.ErrInput)

// pinLength letters and digits of 5 bits each are more than 256 bits.
const pinLength = 52

// RandomPIN is one that nobody has to remember.
func RandomPIN() ([]byte, error) {
	pin := make([]byte, pinLength, pinLength+1) // a line's end fits without a copy
	return pin, printable(pin, func(b []byte) error { _, err := rand.Read(b); return err })
}

// MakePIN writes a random PIN to the file that the configuration names if neither that file nor a token is there, and reports whether it did. A
// device has its PIN already, or gets it from Initialize.
// It refuses to keep the only copy of the PIN in memory for a token on a disk.
func MakePIN(cfg config.Config) (made bool, err error) {
	if file := cfg.HSM.PIN.File; needsToken(cfg) && file != "" && wouldBeInMemory(file) && !wouldBeInMemory(softPath(cfg)) {
		return false, fmt.Errorf("%s is on a file system in memory, so a PIN that is created there is lost at the next reboot, and this "+
			"node's keys with it: write a PIN there yourself and restore it at every boot, or keep the PIN on a disk (conclave help pins)", file)
	}
	return MakePINAtStart(cfg)
}

// MakePINAtStart is MakePIN for a node that joins when it starts. It accepts any file system, because a start is never refused for that.
func MakePINAtStart(cfg config.Config) (made bool, err error) {
	if !needsToken(cfg) {
		return false, nil
	}
	return WritePIN(cfg.HSM.PIN.File)
}

// needsToken reports whether an embedded token has yet to be created. One that exists opens only with its own PIN.
func needsToken(cfg config.Config) bool {
	if cfg.HSM.Type != config.SoftType {
		return false
	}
	_, err := os.Lstat(softPath(cfg))
	return errors.Is(err, fs.ErrNotExist)
}

// wouldBeInMemory reports whether a file is missing, and would be created on a file system in memory.
func wouldBeInMemory(file string) bool {
	// If the file hangs, creating or reading it reports that.
	is, _ := stall.Read(context.Background(), file, func(string) (bool, error) {
		for path := file; ; path = filepath.Dir(path) {
			if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
				return path != file && system.InMemory(path), nil
			}
		}
	})
	return is
}

// WritePIN writes a random PIN to a file that is not there, and reports whether it did.
func WritePIN(file string) (made bool, err error) {
	if file == "" {
		return false, nil
	}
	if _, err := stall.Read(context.Background(), file, os.Stat); !errors.Is(err, fs.ErrNotExist) {
		return false, nil // reading it says what is wrong with it
	}
	err = stall.Write(context.Background(), file, func(*stall.Progress) error {
		pin, err := RandomPIN()
		defer clear(pin)
		if err != nil {
			return err
		}
		return wholefile.Create(file, append(pin, '\n'), 0o600)
	})
	if err != nil {
		return false, fmt.Errorf("creating a PIN for the token: %w; create its directory, or write a PIN there yourself", err)
	}
	return true, nil
}

// MadePIN is what a person is told when a PIN was made.
func MadePIN(cfg config.Config) string {
	return fmt.Sprintf("A random PIN for this node's token was written to %s. The node cannot start without it, "+
		"so keep a copy away from this disk and its backups.", cfg.HSM.PIN.File)
}

// chosen refuses a PIN for a new embedded token that would be guessed: whoever has a copy of the token's file may try as many as he likes.
func chosen(cfg config.Config, pin []byte) error {
	if cfg.HSM.Type != config.SoftType {
		return nil // a device counts wrong PINs, and has rules of its own
	}
	return strength.Check("the token's PIN", pin)
}

// settled has use open or check the token with the PIN of source. After a change that was interrupted it tries both, and leaves the right one in
// its file alone.
func settled(source config.PIN, log *slog.Logger, use func(stored) error) error {
	current, err := read(source, userPIN)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w; restore the file from your copy, because no other PIN opens the token. If it is lost, %s", err, rejoin.Advice)
	}
	if err != nil {
		return err
	}
	defer clear(current.pin)
	err = use(current)
	if source.File == "" {
		return err
	}
	next, missing := read(config.PIN{File: Next(source.File)}, nextPIN)
	if errors.Is(missing, fs.ErrNotExist) {
		if errors.Is(err, hsm.ErrPIN) {
			err = fmt.Errorf("%w: it was read from %s", err, source.File)
		}
		return err
	}
	defer clear(next.pin)
	switch {
	case err == nil:
		keep(source.File, nil, log)
	case errors.Is(err, hsm.ErrPIN) && missing != nil:
		return fmt.Errorf("%w: it was read from %s; the PIN of an interrupted change cannot be read: %w", err, source.File, missing)
	case errors.Is(err, hsm.ErrPIN):
		if err = use(next); err == nil {
			log.Info("a change of the PIN had been interrupted; the token has the new one", "file", source.File)
			keep(source.File, next.pin, log)
		}
	}
	return err
}

// keep writes the PIN to its file, unless it is nil, and removes the one beside it. Where that is not possible the token is open all the same.
func keep(file string, pin []byte, log *slog.Logger) {
	text := textfile.SecretFile(pin) // the call owns this copy: if it is abandoned, it must not write a wiped PIN
	err := stall.Write(context.Background(), file, func(*stall.Progress) error {
		defer clear(text)
		if pin != nil {
			if err := wholefile.Replace(file, text); err != nil {
				return err
			}
		}
		return wholefile.Remove(Next(file))
	})
	if err != nil {
		log.Warn("cleaning up after a PIN change failed; give this user write access to the PIN's directory, and restart", "file", file, "err",
			err)
	}
}

// PINChanger is an open token: hsm.Token in this process, or a running node's.
type PINChanger interface {
	ChangePIN(ctx context.Context, old, next []byte) error
}

// ChangePIN gives the token the PIN that choose returns, and writes it to the file that the configuration names, unless tokenOnly. running is the
// node if it runs, else nil.
func ChangePIN(ctx context.Context, cfg config.Config, running PINChanger, choose func() ([]byte, error), tokenOnly bool, log *slog.Logger) (err error) {
	if _, err := os.Lstat(softPath(cfg)); cfg.HSM.Type == config.SoftType && errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: this node has no token yet; conclave init, or joining a cluster, creates the token and its PIN", err)
	}
	if err := ours(cfg.DataDir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var opened Token // of a node that does not run
	var old []byte
	defer func() {
		if clear(old); opened != nil {
			err = errors.Join(err, opened.Close())
		}
	}()
	err = settled(cfg.HSM.PIN, log, func(s stored) (err error) {
		clear(old)
		old = bytes.Clone(s.pin)
		if running != nil {
			return running.ChangePIN(ctx, s.pin, s.pin) // only checks it
		}
		if opened, err = newOpener(cfg, slog.New(slog.DiscardHandler)).open(s); err == nil {
			running = opened
		}
		return err
	})
	if err != nil {
		return err
	}
	next, err := choose()
	if err != nil {
		return err
	}
	defer clear(next)
	if textfile.IsBigEndian(next) {
		return ErrBigEndian
	}
	if err := chosen(cfg, next); err != nil || bytes.Equal(old, next) {
		return err
	}
	if file := cfg.HSM.PIN.File; file != "" && !tokenOnly {
		return changeWithFile(ctx, running, file, old, next)
	}
	err = running.ChangePIN(ctx, old, next)
	if err != nil && !unchanged(err) {
		err = fmt.Errorf("%w; the token has the old PIN or the new one: keep both until the node has started again", err)
	}
	return err
}

// changeWithFile changes the PIN of the token and of its file, in the order that settled can put right.
func changeWithFile(ctx context.Context, token PINChanger, file string, old, next []byte) error {
	before, after := textfile.SecretFile(old), textfile.SecretFile(next)
	defer clear(before)
	defer clear(after)
	if err := errors.Join(ours(file), wholefile.Replace(file, before)); err != nil { // if it cannot be replaced, that must be known now
		return fmt.Errorf("%w; nothing was changed. If the PIN comes from a secrets mount, use --token-only, "+
			"and update the secret before the next start", err)
	}
	if err := wholefile.Replace(Next(file), after); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if err := token.ChangePIN(ctx, old, next); unchanged(err) {
		return errors.Join(err, wholefile.Remove(Next(file)))
	} else if err != nil {
		return fmt.Errorf("%w; the token's PIN is in either %s or %s; restart the node, or run this command again, to determine which",
			err, file, Next(file))
	}
	if err := errors.Join(wholefile.Replace(file, after), wholefile.Remove(Next(file))); err != nil {
		return fmt.Errorf("%w; the token has the new PIN, which is in %s; the node reads it from there at its next start", err, Next(file))
	}
	return nil
}

// unchanged reports whether err says that the token has the PIN from before: see hsm.Token.
func unchanged(err error) bool { return errors.Is(err, hsm.ErrPIN) || errors.Is(err, hsm.ErrInput) }

// ours refuses what belongs to another user: files that this one leaves could not be read by the node.
func ours(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if s, _ := system.InodeOf(info); s.UID != os.Geteuid() {
		return fmt.Errorf("%s belongs to user %d, and this is user %d; run this as the user who runs the node: %s",
			path, s.UID, os.Geteuid(), suggest.Command("sudo -u #%d conclave …", s.UID))
	}
	return nil
}
