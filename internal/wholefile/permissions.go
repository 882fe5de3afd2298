package wholefile

import (
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/conclave-vault/conclave/internal/system"
)

// permissions says who may open a new file. The permissions are applied to the open file and not to its path, because the path could
// meanwhile have been made to lead to another file.
type permissions struct {
	mode os.FileMode
	// model describes an existing file whose owner and mode (or access list) the new file gets. If model is nil, mode applies.
	model     fs.FileInfo
	modelPath string
}

func withMode(mode os.FileMode) permissions { return permissions{mode: mode} }

func permissionsLike(path string, info fs.FileInfo) permissions {
	return permissions{mode: privateMode, model: info, modelPath: path}
}

func (p permissions) giveTo(f *os.File) error {
	if p.model == nil {
		return f.Chmod(p.mode)
	}
	if err := giveOwner(f, p.modelPath, p.model); err != nil {
		return err
	}
	return copyPermissions(f, p.modelPath, p.model)
}

// CopyOwner gives the open file f the same owner and group as the file at the path model.
func CopyOwner(f *os.File, model string) error {
	info, err := os.Stat(model)
	if err != nil {
		return err
	}
	return giveOwner(f, model, info)
}

func giveOwner(f *os.File, path string, model fs.FileInfo) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	want, known := system.InodeOf(model)
	has, _ := system.InodeOf(info)
	if !known || (has.UID == want.UID && has.GID == want.GID) {
		return nil
	}
	if err := f.Chown(want.UID, want.GID); err != nil {
		return fmt.Errorf("%s belongs to user %d and group %d, and its replacement cannot be given that ownership: "+
			"run this as that user, or as root (%w)", path, want.UID, want.GID, err)
	}
	return nil
}

// Update replaces the content of an existing file, as Replace does, but keeps the file's owner, group and mode.
func Update(path string, content []byte) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if err := put(path, permissionsLike(path, info), rename, whole(content)); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

// PlaceLike writes a file as Place does, but gives it the owner, group and mode of the file model, so that the same users can read both.
func PlaceLike(path, model string, content []byte) error {
	info, err := os.Stat(model)
	if err != nil {
		return err
	}
	if err := placeAt(path, permissionsLike(model, info), whole(content)); err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

// Copy copies the file original to path, together with its owner, group and mode, as PlaceLike would. It takes the content and the owner
// from the same open file. Otherwise a user could swap the original in between, and get a copy of a file that they may not read.
func Copy(path, original string) error {
	source, _, err := follow(original)
	if err != nil {
		return err
	}
	defer source.close()
	f, err := source.openToRead()
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !IsFile(info) {
		return fmt.Errorf("%s is not a regular file", original)
	}
	err = placeAt(path, permissionsLike(original, info), func(w io.Writer) error {
		_, err := io.Copy(w, f)
		return err
	})
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}
