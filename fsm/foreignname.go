package fsm

import (
	"cmp"
	"strings"
	"unicode/utf8"
)

// This file has the rules for the names that identity providers and external CAs give to people, programs and groups. Feature level 1
// accepts only plain names, which are short and use few special characters (see isPlainName). From level 2 on, a name is accepted exactly
// as it was issued.

// MaxForeignName is the maximum length of a subject, a name or a group that a provider issues, in bytes. The value is the limit that OpenID
// Connect Core §2 sets for a subject.
const MaxForeignName = 255

// namesakeRoom is the number of bytes reserved for a suffix that distinguishes people who have the same name, such as the ~2 in NAME~2.
const namesakeRoom = 8

// IsForeignName reports whether a grant can use s as the name of a provider's person, program or group.
func IsForeignName(s string) bool {
	return isPlainName(s) || checkIssuedName(s, MaxForeignName+namesakeRoom) == nil
}

// isPlainName reports whether feature level 1 accepts a name. Examples are mail addresses, system:serviceaccount:shop:api and
// /teams/checkout.
func isPlainName(s string) bool {
	return s != "" && len(s) <= maxShort && !strings.ContainsFunc(s, needsQuotes)
}

func needsQuotes(r rune) bool {
	return r > '~' || !isAlphanumeric(byte(r)) && !strings.ContainsRune("._-@:+~/|", r)
}

// checkIssuedName validates a name that a provider or an external CA has issued. It is lenient: it refuses a name only if the name could be
// confused with another name, or could not be written in a grant.
func checkIssuedName(s string, limit int) error {
	switch {
	case s == "":
		return invalid("it is empty")
	case trimName(s) != s: // typed names are trimmed, so nobody could type this name
		return invalid("it begins or ends with white space")
	case strings.ContainsRune(s, utf8.RuneError): // decoders put U+FFFD in the place of any malformed character
		return invalid("it has a malformed character")
	}
	return validText("it", s, limit)
}

// CheckGroupName returns an error if the name of a provider's group cannot be stored in a session at the cluster's feature level.
func (f Foreign) CheckGroupName(name string) error {
	if isPlainName(name) {
		return nil
	}
	return cmp.Or(checkIssuedName(name, MaxForeignName), f.state.checkIssuedNamesLevel("it"))
}

// checkLoginName returns an error if the name cannot be used to log in at the cluster's feature level.
func (f Foreign) checkLoginName(name string) error {
	if isPlainName(name) && !strings.Contains(name, "~") && len(name) <= maxShort-namesakeRoom {
		return nil
	}
	if stem := strings.TrimRight(name, "0123456789"); stem != name && strings.HasSuffix(stem, "~") {
		return invalid("it ends in ~ and a number, which the cluster reserves for people who share a name")
	}
	return cmp.Or(checkIssuedName(name, MaxForeignName), f.state.checkIssuedNamesLevel("it"))
}

// checkIssuedNamesLevel refuses a name that is not plain while the cluster is at feature level 1. Call it only for such names. The error
// has the same code that releases of level 1 return for these names.
func (s *State) checkIssuedNamesLevel(what string) error {
	if r := s.Requires(ForeignNamesLevel, what+" is long or has characters other than letters, digits and ._-@:+/|, which"); r.Code != CodeOK {
		return invalid("%s", r.Message)
	}
	return nil
}

// hasPlainName reports whether feature level 1 accepts the name in an identity of the form AUTHORITY/NAME. It is true for an identity
// without a slash.
func (w Who) hasPlainName() bool {
	_, name, hasAuthority := strings.Cut(string(w), "/")
	return !hasAuthority || isPlainName(name)
}

// checkNamesLevel refuses names that the cluster's feature level does not accept yet. Call it right after validating the syntax of the
// names, so that an old log entry is refused by the same step as when it was first applied. The check is skipped during a restore, which
// must repeat restrictions from any feature level.
func (x *execution) checkNamesLevel(names ...Who) error {
	for _, w := range names {
		if !w.hasPlainName() && !x.alone {
			return x.state.checkIssuedNamesLevel("the name " + Quoted(clip(string(w))))
		}
	}
	return nil
}

// checkUsersLevel runs checkNamesLevel on every identity that the label "users" lists.
func (x *execution) checkUsersLevel(labels ...Label) error {
	for _, user := range (Key{Labels: labels}).Users() {
		if err := x.checkNamesLevel(Who(user)); err != nil {
			return err
		}
	}
	return nil
}

// Quoted adds single quotes to a name where needed, so that it forms one word in a shell command or in an event's detail. A plain name is
// returned unchanged.
func Quoted[S ~string](name S) string {
	if !strings.ContainsFunc(string(name), needsQuotes) {
		return string(name)
	}
	return "'" + strings.ReplaceAll(string(name), "'", `'\''`) + "'"
}

// quotedList joins names with commas, and quotes them because they may contain commas themselves.
func quotedList[S ~string](names []S) string {
	all := make([]string, len(names))
	for i, name := range names {
		all[i] = Quoted(name)
	}
	return joined(all)
}

// LowercaseMailAddress converts a mail address to lower case, for use in an identity's name. It changes only ASCII letters. Unicode's rules
// would turn İ into i and the Kelvin sign into k, and so could produce another person's address.
func LowercaseMailAddress(address string) string {
	lower := []byte(address)
	for i, b := range lower {
		if 'A' <= b && b <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}
	return string(lower)
}

// foldName returns the case-insensitive form of a name. Restrictions are looked up by this form, so that they apply in any letter case.
func foldName(name Who) string { return strings.Map(foldRune, string(name)) }

// equalIgnoringCase reports whether two names are equal, ignoring case. It avoids allocating because it runs often: every request of a
// session compares the caller's name with each denied name.
func equalIgnoringCase(a, b string) bool {
	for _, r := range a {
		other, size := utf8.DecodeRuneInString(b)
		if size == 0 || r != other && foldRune(r) != foldRune(other) {
			return false
		}
		b = b[size:]
	}
	return b == ""
}
