// Package wholefile writes small files that are there as a whole or not at all, durably: identities, private keys, certificates, memberships.
//
// The content is written to a draft beside the file, made durable, and moved to its place. A draft has one name per file, so that
// what a crash leaves behind, which may be a secret in clear, is found again and removed; a lock on it keeps two writers apart. It
// is not for logs (vault/audit/segment).
//
// Only a regular file, or nothing, is ever replaced. Links are followed, and stay; devices and pipes are written to, and stay too.
//
// Root does not write where another user points. In a folder that another user can write, it follows no link that leads out of that
// folder (ErrForeignLink), and it keeps the folder open, so that a link that appears later changes nothing. See walk_unix.go.
// OpenGuarded applies the same rule to the credentials that root reads in order to renew them.
//
// On Windows a mode without bits for others becomes an access list that names only the user; any other file inherits that of its folder.
package wholefile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/conclave-vault/conclave/internal/filelock"
)

// privateMode is what a draft has while it is written, and a replaced file.
const privateMode = 0o600

// entry is a name in a folder.
type entry struct {
	path string
	dir  *os.File // the folder, if this process is root and another user could redirect path; otherwise nil
}

func (e entry) close() {
	if e.dir != nil {
		_ = e.dir.Close() // nothing is written through it
	}
}

// draft is the name under which a file's next content is written before it takes the file's place. It is always the same, so that
// what a crash leaves behind, which may be a secret in clear, is found again.
func (e entry) draft() entry {
	return entry{path: filepath.Join(filepath.Dir(e.path), "."+filepath.Base(e.path)+".new"), dir: e.dir}
}

// ErrForeignLink is the refusal of a link by which another user could make root write somewhere else.
var ErrForeignLink = errors.New("root does not follow it")

// ErrBusy: another process is writing the file.
var ErrBusy = errors.New("another process is writing it; try again")

// openDraft makes a file's draft for this process alone: whoever holds its lock is writing. One that is there is never written to,
// because somebody else may have made it, and read it.
func openDraft(file entry, mode os.FileMode) (*os.File, error) {
	if err := dropDraft(file); err != nil {
		return nil, err
	}
	f, err := createMovable(file.draft(), mode)
	if errors.Is(err, fs.ErrExist) {
		return nil, ErrBusy
	} else if err != nil {
		return nil, err
	}
	if err := claimDraft(f, file.draft()); err != nil {
		return nil, errors.Join(err, filelock.Close(f))
	}
	return f, nil
}

// dropDraft removes a file's draft, unless somebody is writing it.
func dropDraft(file entry) error {
	f, err := openMovable(file.draft())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = filelock.Close(f) }()
	if err := claimDraft(f, file.draft()); err != nil {
		return err
	}
	return file.draft().remove()
}

func claimDraft(f *os.File, draft entry) error {
	if err := filelock.Try(f); err != nil {
		return fmt.Errorf("%w (%w)", ErrBusy, err)
	}
	// Between opening and locking another process may have moved it to its place: then it is not the draft any more.
	if !draft.names(f) {
		return ErrBusy
	}
	return nil
}

// Create writes a file that did not exist. The error matches fs.ErrExist when there was one, which is left as it was.
func Create(path string, content []byte, mode os.FileMode) error {
	if err := put(path, withMode(mode), renameNew, whole(content)); err != nil {
		return fmt.Errorf("creating %s: %w", path, err)
	}
	return nil
}

// CreateBy is Create for content that is not held in memory. Only its owner may read the file.
func CreateBy(path string, write func(io.Writer) error) error {
	if err := put(path, withMode(privateMode), renameNew, write); err != nil {
		return fmt.Errorf("creating %s: %w", path, err)
	}
	return nil
}

// Replace writes a file that only its owner may read, in the place of one that may have been there, or leaves what was there.
func Replace(path string, content []byte) error { return Write(path, whole(content)) }

// Publish is Replace for a file that everybody may read.
func Publish(path string, content []byte) error {
	if err := put(path, withMode(0o644), rename, whole(content)); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

// Write is Replace for content that is not held in memory. While write runs nobody else changes the file, so it may read what is there and write that anew.
func Write(path string, write func(io.Writer) error) error {
	if err := put(path, withMode(privateMode), rename, write); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

// Place is Write for a folder into which others write, too. It goes nowhere else: a link, device or pipe that has the name gives way to the file.
func Place(path string, write func(io.Writer) error) error {
	if err := placeAt(path, withMode(privateMode), write); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

func whole(content []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	}
}

// put writes to what path means: to a device or a pipe as it is, else to a file that appears whole.
func put(path string, p permissions, move func(from, to entry) error, write func(io.Writer) error) error {
	t, err := find(path)
	if err != nil {
		return err
	}
	defer t.close()
	if t.isFile() {
		return place(t.entry, p, move, write)
	}
	f, err := t.open()
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// placeAt is place for a name that is not followed if it is a link.
func placeAt(path string, p permissions, write func(io.Writer) error) error {
	file, err := locate(path)
	if err != nil {
		return err
	}
	defer file.close()
	return place(file, p, rename, write)
}

// place writes the content beside the file, makes it durable, and moves it to its place.
func place(file entry, p permissions, move func(from, to entry) error, write func(io.Writer) error) error {
	f, err := openDraft(file, p.mode)
	if err != nil {
		return err
	}
	defer func() { _ = filelock.Close(f) }() // last: the lock keeps others from removing the draft before it is in its place
	err = write(f)
	if err == nil {
		err = errors.Join(p.giveTo(f), f.Sync())
	}
	if err == nil {
		err = move(file.draft(), file)
	}
	if err != nil {
		return errors.Join(err, file.draft().remove())
	}
	return file.syncDir() // the rename is durable only with its directory
}

// DropDraft removes what a crash left behind beside path. What it cannot remove is left: it is looked at again each time.
func DropDraft(path string) {
	t, err := find(path)
	defer t.close()
	if err == nil && t.isFile() {
		_ = dropDraft(t.entry)
	}
}

// ErrDirectory: a directory was named where a file is to be written.
var ErrDirectory = errors.New("it is a directory; name a file in it")

// target is what a name means to whoever writes there.
type target struct {
	entry          // where the file is or will be, links followed; without a path: a descriptor
	there   bool   // whether there is a file
	special string // a device or pipe, which is written to as it is
	fd      int    // or, without any of these, a descriptor of this process
}

func (t target) isFile() bool { return t.path != "" && t.special == "" }

// Vacant says whether Create would write there: the error matches fs.ErrExist if there is a file, ErrDirectory if a directory.
func Vacant(path string) error {
	t, err := find(path)
	defer t.close()
	if err == nil && t.there {
		err = fs.ErrExist
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// Writable says whether Write can be done there: no read-only file system, no folder in which the caller may change nothing, and no file that is mounted by itself. It leaves what is there.
func Writable(path string) error {
	t, err := find(path)
	defer t.close()
	if err != nil || !t.isFile() {
		return err
	}
	if mounted(t.path) {
		return fmt.Errorf("%s is mounted by itself, so it cannot be replaced: mount the folder that it is in", path)
	}
	f, err := openDraft(t.entry, privateMode)
	if errors.Is(err, ErrBusy) {
		return nil // another process can
	}
	if err != nil {
		return err
	}
	return errors.Join(t.draft().remove(), filelock.Close(f))
}

// mounted reports whether a file is a mount point, as container engines make one of a single file. Where the kernel does not say, it is none.
func mounted(file string) bool {
	whole, err := filepath.Abs(file)
	if err != nil {
		return false
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return false
	}
	as := strings.NewReplacer(`\`, `\134`, " ", `\040`, "\t", `\011`, "\n", `\012`).Replace(whole)
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Fields(line); len(fields) > 4 && fields[4] == as { // id, parent, device, root, mount point
			return true
		}
	}
	return false
}

// Remove takes back what Create wrote. Links, devices and pipes stay; where no file is, nothing is done.
func Remove(path string) error {
	t, err := find(path)
	defer t.close()
	if err != nil || !t.there {
		return err
	}
	return t.remove()
}

// Unlink removes a name. If that is a link, the link is removed.
func Unlink(path string) error {
	file, err := locate(path)
	if err != nil {
		return err
	}
	defer file.close()
	return file.remove()
}

// Rename moves a file over another in one step. The other may be at the end of a link.
func Rename(from, to string) error {
	source, err := locate(from)
	if err != nil {
		return err
	}
	defer source.close()
	destination, _, err := follow(to)
	if err != nil {
		return err
	}
	defer destination.close()
	return rename(source, destination)
}

// CheckFolder refuses a path whose folder root would reach through another user's link. It is for what this package cannot create,
// such as a socket.
func CheckFolder(path string) error {
	file, err := locate(path)
	file.close()
	return err
}

// IsFile reports whether info is that of a regular file. Go calls a file irregular if Windows synchronises it with a cloud service.
func IsFile(info fs.FileInfo) bool { return info.Mode().Type()&^fs.ModeIrregular == 0 }

func find(path string) (target, error) {
	if err := checkName(path); err != nil {
		return target{}, err
	}
	// The kernel looks first: it refuses links that somebody else planted in a directory for all (fs.protected_symlinks).
	info, err := os.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return target{}, err
	}
	there := err == nil
	if there && info.IsDir() {
		return target{}, ErrDirectory
	}
	file, fd, err := follow(path)
	switch {
	case err != nil:
		return target{}, err
	case file.path == "":
		return target{fd: fd}, nil
	case there && !IsFile(info):
		return target{entry: file, special: path}, nil
	}
	return target{entry: file, there: there}, nil
}

// ReadPrivate reads a small secret from a file that others may not read (CheckPrivate): at most limit bytes and a line's end.
func ReadPrivate(path string, limit int64) ([]byte, error) {
	// Without O_NONBLOCK opening a FIFO would wait for a writer, before anything could say that it is none of ours.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	return readPrivate(f, path, limit)
}

// ReadPrivateGuarded is ReadPrivate with the check of OpenGuardedStored.
func ReadPrivateGuarded(path string, limit int64) ([]byte, error) {
	f, err := OpenGuardedStored(path)
	if err != nil {
		return nil, err
	}
	return readPrivate(f, path, limit)
}

// readPrivate closes f.
func readPrivate(f *os.File, path string, limit int64) ([]byte, error) {
	defer func() { _ = f.Close() }() // it was only read
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !IsFile(info) {
		return nil, fmt.Errorf("%s is no regular file", path)
	}
	if err := CheckPrivate(path, info); err != nil {
		return nil, err
	}
	b, err := ReadLimited(f, limit)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return b, nil
}

// ReadLimited reads a secret, and refuses what is longer than limit and a line's end, because a secret that is cut off is another secret.
func ReadLimited(r io.Reader, limit int64) ([]byte, error) {
	most := limit + int64(len("\r\n"))
	b, err := io.ReadAll(io.LimitReader(r, most+1))
	if err == nil && int64(len(b)) > most {
		err = fmt.Errorf("more than %d bytes", limit)
	}
	if err != nil {
		clear(b)
		return nil, err
	}
	return b, nil
}
