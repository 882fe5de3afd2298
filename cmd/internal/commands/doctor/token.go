//go:build linux

package doctor

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/softfile"
	"github.com/conclave-vault/conclave/internal/rejoin"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

const hsmName = "HSM"

// checkHSM opens the node's token once, as the server does, and says what it is and what it cannot do. A PIN is tried once: a device
// counts. A token that a running server holds is not a failure.
func checkHSM(ctx context.Context, cfg config.Config) Result {
	if cfg.HSM.Type == config.PKCS11Type {
		return checkDevice(cfg)
	}
	path := datadir.TokenPath(cfg.DataDir)
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		return absent(hsmName, "there is no token yet: init or join creates it")
	}
	if cfg.HSM.PIN.File == "" {
		return absent(hsmName, unattended)
	}
	if why := notOurs(path); why != "" {
		return absent(hsmName, "%s", why)
	}
	if pid := thisHost().lockHolder(path + ".lock"); pid != 0 {
		return inUse(pid)
	}
	t, err := token.Look(cfg, false)
	switch {
	case errors.Is(err, stall.ErrHung):
		return fail(hsmName, err.Error(), hungAdvice)
	case errors.Is(err, token.ErrInterrupted):
		return absent(hsmName, "%v", err)
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		return fail(hsmName, err.Error(), "see the PIN check")
	case errors.Is(err, softfile.ErrInUse):
		return inUse(thisHost().lockHolder(path + ".lock"))
	case errors.Is(err, softfile.ErrSealingDevice):
		return fail(hsmName, err.Error(), sealingAdvice)
	case errors.Is(err, hsm.ErrTokenNewer):
		return fail(hsmName, err.Error(), "run the doctor of the release that wrote it")
	case errors.Is(err, hsm.ErrPIN):
		return fail(hsmName, "the PIN does not open the token "+path,
			"put the PIN that the token was created with in hsm.pin.file. If it is lost, "+rejoin.Advice)
	case err != nil:
		return fail(hsmName, err.Error(), "restore the token's file from a copy. If you have none, "+rejoin.Advice)
	}
	result := tokenResult(t, cfg)
	if err := t.Close(); err != nil {
		return fail(hsmName, err.Error(), "try again; the token is closed when this program exits")
	}
	return result
}

const unattended = "not opened unattended: its PIN comes from a file descriptor or is typed by a person"

// checkDevice opens a PKCS#11 token as the server would, its start-up tests included. Beside a running server it does not: a device may
// have few sessions, and the server has tested it.
func checkDevice(cfg config.Config) Result {
	if pid := thisHost().serverOf(cfg.DataDir); pid != 0 {
		return inUse(pid)
	}
	if cfg.HSM.PIN.File == "" {
		return absent(hsmName, unattended)
	}
	device := cfg.HSM.PKCS11.Module
	t, err := token.Look(cfg, false)
	switch {
	case errors.Is(err, stall.ErrHung):
		return fail(hsmName, err.Error(), hungAdvice)
	case errors.Is(err, token.ErrInterrupted):
		return absent(hsmName, "%v", err)
	case errors.Is(err, fs.ErrNotExist):
		return fail(hsmName, device+": "+err.Error(), "correct hsm.pkcs11, or make the token with: conclave hsm init --config FILE")
	case errors.Is(err, hsm.ErrPIN):
		return fail(hsmName, device+": "+err.Error(),
			"put the token's user PIN in hsm.pin.file; do not guess, because devices lock after failed attempts")
	case err != nil:
		return fail(hsmName, device+": "+err.Error(), "check the device and its library with the vendor's tools and logs")
	}
	result := tokenResult(t, cfg)
	if err := t.Close(); err != nil {
		return fail(hsmName, device+": closing: "+err.Error(), "check the device and its library with the vendor's tools and logs")
	}
	return result
}

// notOurs says why opening would leave traces that the server stumbles over: as root it would make a lock file that only root may open.
func notOurs(path string) string {
	owner, err := ownerOf(path)
	if _, missing := os.Stat(path + ".lock"); err == nil && missing != nil && owner != os.Geteuid() {
		return fmt.Sprintf("the token belongs to user %d and has no lock file yet: run this as that user", owner)
	}
	return ""
}

func inUse(pid int) Result {
	if pid == 0 {
		return good(hsmName, "in use by a running node (the kernel does not show its pid)")
	}
	return good(hsmName, "in use by a running node (pid %d)", pid)
}

// tokenResult describes an opened token of any backend.
func tokenResult(t hsm.Token, cfg config.Config) Result {
	info := t.Info()
	found := fmt.Sprintf("%s (%s), serial %s", info.Model, info.Library, info.Serial)
	var usable, missing []string
	for _, row := range t.Capabilities() {
		if row.Usable() {
			usable = append(usable, string(row.Algorithm))
		} else {
			missing = append(missing, fmt.Sprintf("%s (%s)", row.Algorithm, row.Missing))
		}
	}
	if t.Identity() == nil {
		found += "; no node keys yet: init or join creates them"
	}
	found += "; can: " + strings.Join(usable, ", ")
	if err := identityMatches(t, cfg.DataDir); err != nil {
		return fail(hsmName, found+"; "+err.Error(),
			"restore the token that belongs to this data directory; a node needs both")
	}
	if len(missing) > 0 {
		return warn(hsmName, found+"; cannot: "+strings.Join(missing, ", "),
			"keys of these algorithms can be created only if every node can use them: update the device or its library, or do without them")
	}
	return good(hsmName, "%s", found)
}

// identityMatches compares the token's identity key with the node's, if it belongs to a cluster.
func identityMatches(token hsm.Token, dir string) error {
	m, err := datadir.LoadMembership(dir)
	if err != nil {
		return nil // the check of the certificate says so
	}
	return sameKey(token, m)
}

func sameKey(token hsm.Token, m members.Membership) error {
	if token.Identity() == nil {
		return errors.New("it has no node keys, but the data directory belongs to a node")
	}
	mine, ok := token.Identity().Public().(*ecdsa.PublicKey)
	if !ok {
		return errors.New("its identity key is not an ECDSA key")
	}
	der, err := x509.MarshalPKIXPublicKey(mine)
	if err != nil || !bytes.Equal(der, m.Key()) {
		return errors.New("its identity key is not the node's")
	}
	return nil
}

// pin checks where the token's PIN comes from. What it reads is wiped and shown to nobody.
func (c *checkup) pin() Result {
	const name = "PIN"
	source := c.cfg.HSM.PIN
	switch {
	case source.FD != nil:
		return absent(name, "not checked: it is read from file descriptor %d, which is only available when the server starts", *source.FD)
	case source.Prompt:
		return absent(name, "not checked: a person types it at startup")
	}
	return unlessHung(name, source.File, func() Result { return c.readPIN(name, source) })
}

func (c *checkup) readPIN(name string, source config.PIN) Result {
	path := source.File
	pin, err := source.Read()
	defer clear(pin)
	_, made := os.Lstat(datadir.TokenPath(c.cfg.DataDir))
	if c.member == nil && errors.Is(err, os.ErrNotExist) && errors.Is(made, os.ErrNotExist) && c.cfg.HSM.Type == config.SoftType {
		return besideToken(c, name, path, path+" does not exist yet; init or join creates it with a random PIN")
	}
	if err != nil {
		return fail(name, err.Error(), pinAdvice(path, err))
	}
	return c.pinFile(name, path, pin)
}

func pinAdvice(path string, err error) string {
	switch {
	case errors.Is(err, stall.ErrHung):
		return hungAdvice
	case config.IsCredential(path):
		return "check LoadCredentialEncrypted= in the unit that runs this command"
	case errors.Is(err, os.ErrNotExist):
		return fmt.Sprintf("write the token's PIN into %s (mode 0600); the existing token opens only with that PIN", path)
	case errors.Is(err, os.ErrPermission):
		return "run this as the user who runs the server, or give that user the file: " + suggest.Command("chown USER %s", path)
	}
	return suggest.Command("chmod 600 %s", path) + ", and put the PIN in the file on one line"
}

// pinFile looks at what the program accepts and a person may not have meant.
func (c *checkup) pinFile(name, path string, pin []byte) Result {
	owner, err := ownerOf(path)
	inside, _ := filepath.Rel(c.cfg.DataDir, path)
	switch user := os.Geteuid(); {
	case err != nil:
		return fail(name, err.Error(), pinAdvice(path, err))
	case owner != user && owner != 0: // root's are secrets that were mounted for this user's group
		return warn(name, fmt.Sprintf("%s belongs to user %d and this is user %d", path, owner, user),
			"run this as the user who runs the server, or: "+suggest.Command("chown USER %s", path))
	case writableByOthers(filepath.Dir(path)):
		return fail(name, "others may replace "+path+": they can write its folder",
			suggest.Command("chmod go-w %s", filepath.Dir(path)))
	case !bytes.Equal(bytes.TrimSpace(pin), pin):
		return warn(name, path+": the PIN begins or ends with whitespace, which counts as part of it",
			"if that is not intended, remove the whitespace; a final line break is ignored")
	case bytes.ContainsAny(pin, "\r\n"):
		return warn(name, path+" has several lines, and all of them together are the PIN",
			"if that is not intended, write the PIN on one line")
	case inside != ".." && !strings.HasPrefix(inside, "../"):
		return warn(name, path+" is in the data directory: anyone who copies the directory has both the keystore and its PIN",
			"keep the PIN on another file system (a tmpfs, a secrets mount), and name it in hsm.pin.file")
	}
	if _, err := os.Lstat(token.Next(path)); err == nil {
		return warn(name, fmt.Sprintf("%v: the token has the PIN of %s or that of %s", token.ErrInterrupted, path, token.Next(path)),
			"start the node, or run conclave hsm change-pin again: either one detects which PIN is valid")
	}
	return besideToken(c, name, path, path+", which others cannot read")
}

// writableByOthers: with the sticky bit they can make files, and not replace those of others.
func writableByOthers(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.Mode().Perm()&0o022 != 0 && info.Mode()&os.ModeSticky == 0
}

// maxTokenFile bounds a join token, as the server does.
const maxTokenFile = 16 << 10

// joinToken checks the one-time token of a node that belongs to no cluster yet.
func (c *checkup) joinToken() Result {
	const name = "join token"
	path := c.cfg.Join.TokenFile
	switch {
	case c.member != nil:
		return absent(name, "this node belongs to cluster %s", c.member.ClusterID)
	case !errors.Is(c.notMember, datadir.ErrNoCluster):
		return absent(name, "cannot determine whether this node belongs to a cluster")
	case path == "":
		return absent(name, "this node is configured to initialise a cluster: conclave init --config FILE --out DIR")
	}
	return unlessHung(name, path, func() Result { return c.readJoinToken(name, path) })
}

func (c *checkup) readJoinToken(name, path string) Result {
	const advice = "create a new one on a node of the cluster: conclave node token "
	text, err := wholefile.ReadPrivate(path, maxTokenFile)
	defer clear(text)
	if err != nil {
		return fail(name, err.Error(), fmt.Sprintf("%s%s --out FILE, and bring it to %s (mode 0600)", advice, c.cfg.Node, path))
	}
	t, err := members.ParseJoinToken(string(textfile.Unmarked(text)))
	clear(t.Secret)
	switch {
	case err != nil:
		return fail(name, path+" holds no join token", advice+c.cfg.Node)
	case string(t.Node) != c.cfg.Node:
		return fail(name, fmt.Sprintf("it is for node %s and this is %s", t.Node, c.cfg.Node), advice+c.cfg.Node)
	}
	var through []string
	for _, d := range t.Doors {
		through = append(through, d.Addr)
	}
	return good(name, "for this node, in cluster %s, through %s", t.Cluster, strings.Join(through, ", "))
}

// openFiles: every connection, log segment and snapshot is one.
func (c *checkup) openFiles() Result {
	const name, least = "open files", 4096
	const advice = "raise it: LimitNOFILE=65536 in the service's unit, or ulimit -n 65536"
	limit, whose, err := c.limit("Max open files", unix.RLIMIT_NOFILE)
	switch {
	case err != nil:
		return absent(name, "the kernel does not report this: %v", err)
	case limit < least:
		return warn(name, fmt.Sprintf("%s may open %d, %d are advised", whose, limit, least), advice)
	}
	return good(name, "%s may open %s", whose, count(limit))
}
