package wholefile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/windows"
)

// opening is the set of access rights that count as access to a file. Each lets an account read or change the file's content, or grant
// itself the right to do so.
const opening = windows.FILE_READ_DATA | windows.FILE_WRITE_DATA | windows.FILE_APPEND_DATA | windows.WRITE_DAC | windows.WRITE_OWNER |
	windows.GENERIC_READ | windows.GENERIC_WRITE | windows.GENERIC_ALL

// privileged lists the accounts that may have access to a secret file, because they correspond to root on Unix or stand for the file's
// owner. The first two, SYSTEM and Administrators, have access to every file in a user's profile.
var privileged = []windows.WELL_KNOWN_SID_TYPE{
	windows.WinLocalSystemSid, windows.WinBuiltinAdministratorsSid, windows.WinCreatorOwnerSid, windows.WinCreatorOwnerRightsSid,
}

// appContainers is the prefix of the security identifiers of sandboxed apps. These accounts are harmless in an access list, because an app
// gets access only if the user who runs it has access too.
const appContainers = "S-1-15-"

func thisUser() (*windows.SID, error) {
	token, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, fmt.Errorf("finding out the current user: %w", err)
	}
	return token.User.Sid, nil
}

// onlyThisUser returns the access list for a new secret file. The list gives full control to the current user, and to the SYSTEM account,
// which makes backups. It inherits no entries from the folder.
func onlyThisUser() (*windows.SECURITY_DESCRIPTOR, error) {
	me, err := thisUser()
	if err != nil {
		return nil, err
	}
	return windows.SecurityDescriptorFromString("D:P(A;;FA;;;" + me.String() + ")(A;;FA;;;SY)")
}

// CheckPrivate returns an error if other accounts can open a file or folder that holds a secret. The access list may admit only the owner,
// the current user and the privileged system accounts.
func CheckPrivate(path string, _ fs.FileInfo) error {
	others, err := othersWithAccess(path)
	if err != nil {
		return fmt.Errorf("reading the access list of %s: %w", path, err)
	}
	if len(others) == 0 {
		return nil
	}
	names := make([]string, len(others))
	for i, sid := range others {
		if names[i], _, _, err = sid.LookupAccount(""); err != nil {
			names[i] = sid.String()
		}
	}
	return fmt.Errorf("others can open %s (%s); run: %s (a stick with FAT keeps no access lists: copy the file to your user folder first)",
		path, strings.Join(names, ", "), RestrictCommand(path))
}

// othersWithAccess returns the untrusted accounts that can open path. It ignores entries that deny access, and so may list too many.
func othersWithAccess(path string) (others []*windows.SID, _ error) {
	me, err := thisUser()
	if err != nil {
		return nil, err
	}
	d, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION|windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		return nil, err
	}
	var list *windows.ACL
	if d != nil {
		list, _, _ = d.DACL() // DACL fails only if there is no access list
	}
	if list == nil {
		everyone, err := windows.CreateWellKnownSid(windows.WinWorldSid)
		return []*windows.SID{everyone}, err
	}
	owner, _, err := d.Owner()
	if err != nil {
		return nil, err
	}
	for i := range uint32(list.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE
		if err := windows.GetAce(list, i, &entry); err != nil {
			return nil, err
		}
		// allowedOnCondition is ACCESS_ALLOWED_CALLBACK_ACE_TYPE. Such an entry begins with the same fields as an ACCESS_ALLOWED_ACE.
		const allowedOnCondition = 9
		if kind := entry.Header.AceType; kind != windows.ACCESS_ALLOWED_ACE_TYPE && kind != allowedOnCondition || entry.Mask&opening == 0 {
			continue
		}
		sid := (*windows.SID)(unsafe.Pointer(&entry.SidStart))
		// The file's owner is trusted, unless the owner is the group Everyone, which some file systems report as the owner.
		owns := owner != nil && sid.Equals(owner) && !sid.IsWellKnown(windows.WinWorldSid)
		trusted := owns || sid.Equals(me) || slices.ContainsFunc(privileged, sid.IsWellKnown) || strings.HasPrefix(sid.String(), appContainers)
		if !trusted && !slices.ContainsFunc(others, sid.Equals) {
			others = append(others, sid)
		}
	}
	return others, nil
}

// RestrictCommand returns a command that the user can run to keep other accounts out of a file. The command names accounts by their
// security identifiers, because their names depend on the language of Windows.
func RestrictCommand(path string) string {
	command := `icacls "` + path + `" /inheritance:r`
	if me, err := thisUser(); err == nil {
		command += " /grant:r *" + me.String() + ":F"
	}
	// An error is ignored. Other accounts usually get their access through inherited entries, which /inheritance:r removes anyway.
	others, _ := othersWithAccess(path)
	for _, sid := range others {
		command += " /remove:g *" + sid.String()
	}
	return command
}

// copyPermissions copies the access list of the file at the path from to the new file draft, and turns off inheritance for draft. The
// original file may have been moved here from a private folder, so inheriting from the present folder could admit more people.
func copyPermissions(draft *os.File, from string, _ fs.FileInfo) error {
	to := draft.Name()
	d, err := windows.GetNamedSecurityInfo(from, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		return &fs.PathError{Op: "reading the access list of", Path: from, Err: err}
	}
	if d == nil {
		return nil // the file system has no access lists
	}
	list, _, _ := d.DACL() // DACL fails only if there is no access list
	if list == nil {
		return nil
	}
	for i := range uint32(list.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE // every kind of entry begins with the same header, so this type serves for all
		if err := windows.GetAce(list, i, &entry); err != nil {
			return err
		}
		entry.Header.AceFlags &^= windows.INHERITED_ACE
	}
	if err := d.SetControl(windows.SE_DACL_PROTECTED, windows.SE_DACL_PROTECTED); err != nil {
		return err
	}
	// Unlike SetNamedSecurityInfo, SetKernelObjectSecurity sets the list as it is, and never merges the folder's list into it.
	f, err := createFile(to, windows.READ_CONTROL|windows.WRITE_DAC, nil, windows.OPEN_EXISTING)
	if err != nil {
		return err
	}
	if err = windows.SetKernelObjectSecurity(windows.Handle(f.Fd()), windows.DACL_SECURITY_INFORMATION, d); err != nil {
		err = &fs.PathError{Op: "setting the access list of", Path: to, Err: err}
	}
	return errors.Join(err, f.Close())
}
