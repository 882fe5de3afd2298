package ethereum

import (
	"encoding/hex"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// The limits on types keep the work for one message small, since each struct's hash covers all the types that it refers to.
const (
	maxStructs = 32
	maxMembers = 64
)

// structs are the declared types, by name.
type structs map[string][]member

type member struct{ name, kind string }

// encoder turns a value into its word in EIP-712's encodeData, and into text for people.
type encoder func(v value) (word [wordSize]byte, shown string, err error)

var primitives = func() map[string]encoder {
	all := map[string]encoder{"address": encodeAddress, "bool": encodeBool, "string": encodeString, "bytes": encodeBytes}
	for size := 1; size <= wordSize; size++ {
		all["bytes"+strconv.Itoa(size)] = encodeFixedBytes(size)
		all["uint"+strconv.Itoa(8*size)] = encodeUnsigned(8 * size)
		all["int"+strconv.Itoa(8*size)] = encodeSigned(8 * size)
	}
	return all
}()

var arraySuffixes = lazyregexp.New(`^(\[([1-9][0-9]{0,3})?\]){0,4}$`)

// elementary cuts the array suffixes off a type.
func elementary(kind string) string {
	name, _, _ := strings.Cut(kind, "[")
	return name
}

func readTypes(v value) (structs, error) {
	if v.members == nil || len(v.members) > maxStructs {
		return nil, v.expected("an object with at most " + strconv.Itoa(maxStructs) + " types")
	}
	types := structs{}
	for _, name := range slices.Sorted(maps.Keys(v.members)) {
		declaration := v.get(name)
		if !isIdentifier(name) || primitives[name] != nil {
			return nil, invalid(declaration.field, "a type's name must be an identifier, and not that of a built-in type")
		}
		list, err := declaration.array()
		if err != nil || len(list) > maxMembers {
			return nil, declaration.expected("an array of at most " + strconv.Itoa(maxMembers) + " members")
		}
		members := make([]member, len(list))
		for i, item := range list {
			if members[i], err = readMember(item, v); err != nil {
				return nil, err
			}
			if slices.ContainsFunc(members[:i], func(m member) bool { return m.name == members[i].name }) {
				return nil, invalid(item.field, "the member %s is declared twice", members[i].name)
			}
		}
		types[name] = members
	}
	return types, nil
}

// readMember allows only identifiers, because a comma or bracket in a name would let one declaration hash like another.
func readMember(v, declared value) (m member, err error) {
	if err := v.object("name", "type"); err != nil {
		return m, err
	}
	name, kind := v.get("name"), v.get("type")
	if m.name, err = name.text(); err != nil || !isIdentifier(m.name) {
		return m, name.expected("an identifier")
	}
	if m.kind, err = kind.text(); err != nil {
		return m, err
	}
	base := elementary(m.kind)
	known := primitives[base] != nil || isIdentifier(base) && declared.get(base).given()
	if !known || !arraySuffixes.MatchString(m.kind[len(base):]) {
		return m, invalid(kind.field, "the type %.64q is unknown", m.kind)
	}
	return m, nil
}

// encodeType returns a struct's declaration, followed by those that it refers to in the order of their names.
func (s structs) encodeType(name string) string {
	names := []string{name}
	for i := 0; i < len(names); i++ {
		for _, m := range s[names[i]] {
			if base := elementary(m.kind); primitives[base] == nil && !slices.Contains(names, base) {
				names = append(names, base)
			}
		}
	}
	slices.Sort(names[1:])
	var text strings.Builder
	for _, name := range names {
		members := make([]string, len(s[name]))
		for i, m := range s[name] {
			members[i] = m.kind + " " + m.name
		}
		text.WriteString(name + "(" + strings.Join(members, ",") + ")")
	}
	return text.String()
}

// hasher encodes values, and collects the primitive ones.
type hasher struct {
	types      structs
	typeHashes map[string][32]byte
	fields     []Field
}

func newHasher(types structs) *hasher {
	return &hasher{types: types, typeHashes: map[string][32]byte{}}
}

// encode recurses along the value, whose depth is bounded, so recursive types end too.
func (h *hasher) encode(kind string, v value) ([wordSize]byte, error) {
	if open := strings.LastIndexByte(kind, '['); open >= 0 {
		return h.encodeArray(kind[:open], kind[open+1:len(kind)-1], v)
	}
	primitive := primitives[kind]
	if primitive == nil {
		return h.encodeStruct(kind, v)
	}
	word, shown, err := primitive(v)
	h.fields = append(h.fields, Field{v.field, shown})
	return word, err
}

func (h *hasher) encodeArray(element, length string, v value) (sum [wordSize]byte, err error) {
	items, err := v.array()
	if err != nil {
		return sum, err
	}
	if length != "" && length != strconv.Itoa(len(items)) {
		return sum, v.expected("an array of " + length + " items")
	}
	var words []byte
	for _, item := range items {
		word, err := h.encode(element, item)
		if err != nil {
			return sum, err
		}
		words = append(words, word[:]...)
	}
	return keccak(words), nil
}

func (h *hasher) encodeStruct(name string, v value) (sum [wordSize]byte, err error) {
	typeHash, cached := h.typeHashes[name]
	if !cached {
		typeHash = keccak([]byte(h.types.encodeType(name)))
		h.typeHashes[name] = typeHash
	}
	names := make([]string, len(h.types[name]))
	for i, m := range h.types[name] {
		names[i] = m.name
	}
	if err := v.object(names...); err != nil {
		return sum, err
	}
	words := typeHash[:]
	for _, m := range h.types[name] {
		word, err := h.encode(m.kind, v.get(m.name))
		if err != nil {
			return sum, err
		}
		words = append(words, word[:]...)
	}
	return keccak(words), nil
}

func encodeAddress(v value) (word [wordSize]byte, shown string, err error) {
	a, err := v.address()
	copy(word[wordSize-len(a):], a[:])
	return word, a.String(), err
}

func encodeBool(v value) (word [wordSize]byte, shown string, err error) {
	b, is := v.token.(bool)
	if !is {
		return word, "", v.expected("true or false")
	}
	if b {
		word[wordSize-1] = 1
	}
	return word, strconv.FormatBool(b), nil
}

func encodeString(v value) (word [wordSize]byte, shown string, err error) {
	text, err := v.text()
	return keccak([]byte(text)), strconv.QuoteToASCII(text), err
}

func encodeBytes(v value) (word [wordSize]byte, shown string, err error) {
	b, err := v.bytes()
	return keccak(b), "0x" + hex.EncodeToString(b), err
}

func encodeFixedBytes(size int) encoder {
	return func(v value) (word [wordSize]byte, shown string, err error) {
		b, err := v.bytes()
		if err != nil || len(b) != size {
			return word, "", v.expected("0x and " + strconv.Itoa(2*size) + " hex digits")
		}
		copy(word[:], b)
		return word, "0x" + hex.EncodeToString(b), nil
	}
}

func encodeUnsigned(bits int) encoder {
	return func(v value) (word [wordSize]byte, shown string, err error) {
		n, err := v.unsigned(bits)
		if err != nil {
			return word, "", err
		}
		n.FillBytes(word[:])
		return word, n.String(), nil
	}
}

// encodeSigned writes two's complement: a negative n is the complement of -n-1.
func encodeSigned(bits int) encoder {
	return func(v value) (word [wordSize]byte, shown string, err error) {
		n, err := v.integer()
		if err != nil {
			return word, "", err
		}
		magnitude, flip := n, byte(0)
		if n.Sign() < 0 {
			magnitude, flip = new(big.Int).Not(n), 0xff
		}
		if magnitude.BitLen() >= bits {
			return word, "", invalid(v.field, "it does not fit an int%d", bits)
		}
		for i := range magnitude.FillBytes(word[:]) {
			word[i] ^= flip
		}
		return word, n.String(), nil
	}
}
