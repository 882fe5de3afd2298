package fsm

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file has the rules for the names that providers and external CAs give to people, programs and groups. Feature level 1 accepts
// only plain names. Level 2 takes a name as it was issued, byte for byte.

// MaxForeignName is the limit of a subject in OpenID Connect Core §2, in bytes. It also applies to names and groups.
const MaxForeignName = 255

// namesakeRoom is the number of bytes that a suffix such as the ~2 of NAME~2 may add to a name.
const namesakeRoom = 8

// IsForeignName accepts the name of a person, a program or a group of a provider, as grants write it.
func IsForeignName(s string) bool {
	return isPlainName(s) || validIssuedName(s, MaxForeignName+namesakeRoom) == nil
}

// isPlainName reports whether feature level 1 accepts a name. Examples are mail addresses, system:serviceaccount:shop:api and
// /teams/checkout.
func isPlainName(s string) bool {
	return s != "" && len(s) <= maxShort && !strings.ContainsFunc(s, needsQuotes)
}

func needsQuotes(r rune) bool {
	return r > '~' || !isAlphanumeric(byte(r)) && !strings.ContainsRune("._-@:+~/|", r)
}

// validIssuedName refuses only a name that could be confused with another name, or that could not be written in a grant.
func validIssuedName(s string, limit int) error {
	switch {
	case s == "":
		return invalid("it is empty")
	case trimName(s) != s: // names that people type are trimmed
		return invalid("it begins or ends with white space")
	case strings.ContainsRune(s, utf8.RuneError): // decoders put U+FFFD in the place of any malformed character
		return invalid("it has a malformed character")
	}
	return validText("it", s, limit)
}

// ValidGroupName returns an error if a session cannot have this group of a provider at the cluster's feature level.
func (f Foreign) ValidGroupName(name string) error {
	if isPlainName(name) {
		return nil
	}
	return cmp.Or(validIssuedName(name, MaxForeignName), f.state.checkIssuedNamesLevel("it"))
}

// validLoginName returns an error if the name cannot be used to log in at the cluster's feature level.
func (f Foreign) validLoginName(name string) error {
	if isPlainName(name) && !strings.Contains(name, "~") && len(name) <= maxShort-namesakeRoom {
		return nil
	}
	if stem := strings.TrimRight(name, "0123456789"); stem != name && strings.HasSuffix(stem, "~") {
		return invalid("it ends in ~ and a number, which the cluster reserves for people who share a name")
	}
	return cmp.Or(validIssuedName(name, MaxForeignName), f.state.checkIssuedNamesLevel("it"))
}

// checkIssuedNamesLevel returns an error at feature level 1, which accepts only plain names. The error has the code that a release of
// that level gives for such a name.
func (s *State) checkIssuedNamesLevel(what string) error {
	if r := s.Requires(ForeignNamesLevel, what+" is long or has characters other than letters, digits and ._-@:+/|, which"); r.Code != CodeOK {
		return invalid("%s", r.Message)
	}
	return nil
}

// hasPlainName reports whether feature level 1 accepts the part after the authority.
func (w Who) hasPlainName() bool {
	_, name, hasAuthority := strings.Cut(string(w), "/")
	return !hasAuthority || isPlainName(name)
}

// checkNamesLevel refuses names that the feature level does not accept. Call it right after each stateless check of names, so that old
// entries are refused at the same point as before. A restore is exempt, because it repeats restrictions of any level.
func (x *execution) checkNamesLevel(names ...Who) error {
	for _, w := range names {
		if !w.hasPlainName() && !x.alone {
			return x.state.checkIssuedNamesLevel("the name " + Quoted(clip(string(w))))
		}
	}
	return nil
}

// checkUsersLevel is checkNamesLevel for the label users.
func (x *execution) checkUsersLevel(labels ...Label) error {
	for _, user := range (Key{Labels: labels}).Users() {
		if err := x.checkNamesLevel(Who(user)); err != nil {
			return err
		}
	}
	return nil
}

// Quoted returns a name as one word of a shell command or of an event's detail. A plain name is unchanged.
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

// LowerAddress returns a mail address as it is spelled in a name. Only ASCII is lowered, because İ and the Kelvin sign would
// otherwise become the i and k of another address.
func LowerAddress(address string) string {
	lower := []byte(address)
	for i, b := range lower {
		if 'A' <= b && b <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}
	return string(lower)
}

// foldRune maps all cases of a letter to the same rune. Unlike strings.EqualFold, it also folds the Turkish İ and ı.
func foldRune(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }

// foldName returns the case-insensitive form of a name, under which restrictions look it up.
func foldName(name Who) string { return strings.Map(foldRune, string(name)) }

// sameFolded reports whether two names are equal, ignoring case. It does not allocate, because each call of a session runs it for
// every denial.
func sameFolded(a, b string) bool {
	for _, r := range a {
		other, size := utf8.DecodeRuneInString(b)
		if size == 0 || r != other && foldRune(r) != foldRune(other) {
			return false
		}
		b = b[size:]
	}
	return b == ""
}
