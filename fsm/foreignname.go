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

// namesakeRoom is what the suffix of NAME~2 may add.
const namesakeRoom = 8

// IsForeignName accepts the name of a person, a program or a group of a provider, as grants write it.
func IsForeignName(s string) bool {
	return isPlainName(s) || validIssuedName(s, MaxForeignName+namesakeRoom) == nil
}

// isPlainName is the rule of feature level 1: mail addresses, system:serviceaccount:shop:api, /teams/checkout.
func isPlainName(s string) bool {
	return s != "" && len(s) <= maxShort && !strings.ContainsFunc(s, needsQuotes)
}

func needsQuotes(r rune) bool {
	return r > '~' || !isAlphanumeric(byte(r)) && !strings.ContainsRune("._-@:+~/|", r)
}

// validIssuedName refuses only what could make two names look like one, or what nobody could write in a grant.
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

// ValidGroupName says why a session cannot have a provider's group at the cluster's feature level; nil if it can.
func (f Foreign) ValidGroupName(name string) error {
	if isPlainName(name) {
		return nil
	}
	return cmp.Or(validIssuedName(name, MaxForeignName), f.state.admitsIssuedNames("it"))
}

// validLoginName says why nobody can log in under a name at the cluster's feature level; nil if somebody can.
func (f Foreign) validLoginName(name string) error {
	if isPlainName(name) && !strings.Contains(name, "~") && len(name) <= maxShort-namesakeRoom {
		return nil
	}
	if stem := strings.TrimRight(name, "0123456789"); stem != name && strings.HasSuffix(stem, "~") {
		return invalid("it ends in ~ and a number, which the cluster reserves for people who share a name")
	}
	return cmp.Or(validIssuedName(name, MaxForeignName), f.state.admitsIssuedNames("it"))
}

// admitsIssuedNames refuses at feature level 1, with the code that a release of that level gives for a name that is not plain.
func (s *State) admitsIssuedNames(what string) error {
	if r := s.Requires(ForeignNamesLevel, what+" is long or has characters other than letters, digits and ._-@:+/|, which"); r.Code != CodeOK {
		return invalid("%s", r.Message)
	}
	return nil
}

// plain reports whether feature level 1 accepts the part after the authority.
func (w Who) plain() bool {
	_, name, parted := strings.Cut(string(w), "/")
	return !parted || isPlainName(name)
}

// admitsNames follows each check of names that needs no state, so that old entries are refused at the same point as before.
// A restore repeats restrictions of any level.
func (x *execution) admitsNames(names ...Who) error {
	for _, w := range names {
		if !w.plain() && !x.alone {
			return x.state.admitsIssuedNames("the name " + Quoted(clip(string(w))))
		}
	}
	return nil
}

// admitsUsers is admitsNames for the label users.
func (x *execution) admitsUsers(labels ...Label) error {
	for _, user := range (Key{Labels: labels}).Users() {
		if err := x.admitsNames(Who(user)); err != nil {
			return err
		}
	}
	return nil
}

// Quoted is a name as one word of a shell command or of an event's detail. A plain name is unchanged.
func Quoted[S ~string](name S) string {
	if !strings.ContainsFunc(string(name), needsQuotes) {
		return string(name)
	}
	return "'" + strings.ReplaceAll(string(name), "'", `'\''`) + "'"
}

// quotedList is joined for names that may have commas themselves.
func quotedList[S ~string](names []S) string {
	all := make([]string, len(names))
	for i, name := range names {
		all[i] = Quoted(name)
	}
	return joined(all)
}

// LowerAddress is the spelling of a mail address as a name. Only ASCII is lowered: İ and the Kelvin sign would otherwise become the
// i and k of another address.
func LowerAddress(address string) string {
	lower := []byte(address)
	for i, b := range lower {
		if 'A' <= b && b <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}
	return string(lower)
}

// foldRune maps all cases of a letter to one. It joins more than strings.EqualFold does: also the Turkish İ and ı.
func foldRune(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }

// folded is the key under which restrictions find a name in any case.
func folded(name Who) string { return strings.Map(foldRune, string(name)) }

// sameFolded compares two names in any case. Each call of a session runs it for every denial, so it does not allocate.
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
