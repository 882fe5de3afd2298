package offline

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"filippo.io/age"
	"filippo.io/age/armor"
	"github.com/btcsuite/btcd/address/v2/bech32"
	"github.com/cosmos/go-bip39"
	encoding "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Share is one custodian's part of a master secret.
type Share struct {
	// The IDs of the cluster and of the ceremony that dealt the share, in hexadecimal without hyphens.
	cluster, dealing string
	generation       uint32
	point            [shareSize]byte
}

// A share's point is x in 2 bytes, and y in 48.
const shareSize = 50

func withoutHyphens(id string) string { return strings.ReplaceAll(id, "-", "") }

// DecodeText returns the text of a file in UTF-8. A byte order mark, which is removed, may say that the file is in UTF-16.
func DecodeText(file []byte) string {
	text, _, _ := transform.Bytes(encoding.BOMOverride(transform.Nop), file) // the decoders replace bad input, and do not fail
	return string(text)
}

// SharesIn returns the shares of this backup's master key that a paper or an identity file has. It takes passphrases only if the
// file is encrypted, and only until one opens it.
func (a *Archive) SharesIn(file []byte, passphrases iter.Seq[string]) ([]Share, error) {
	shares, err := parseShares(file, passphrases)
	if err != nil {
		return nil, err
	}
	m := a.manifest
	if shares = slices.DeleteFunc(shares, func(s Share) bool { return s.cluster != withoutHyphens(m.Cluster) }); len(shares) == 0 {
		return nil, fmt.Errorf("it has no share of the backup's cluster, %q", m.Cluster)
	}
	latest := shares[len(shares)-1].generation
	if shares = slices.DeleteFunc(shares, func(s Share) bool { return s.generation != m.Master.Generation }); len(shares) == 0 {
		return nil, fmt.Errorf("its share is of master key generation %d, and the backup needs generation %d; "+
			"use a share and a backup from the same period", latest, m.Master.Generation)
	}
	return shares, nil
}

func parseShares(file []byte, passphrases iter.Seq[string]) ([]Share, error) {
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(DecodeText(file)), "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	text := strings.Join(slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return line == "" }), "\n")
	if start := strings.Index(text, armor.Header); start >= 0 {
		identity, err := decryptIdentity(text[start:], passphrases)
		if err != nil {
			return nil, err
		}
		return parseIdentity(identity)
	}
	if strings.HasPrefix(text, "{") || strings.Contains(text, "age_secret_key") {
		return parseIdentity([]byte(text))
	}
	share, err := parsePaper(lines)
	return []Share{share}, err
}

func decryptIdentity(armored string, passphrases iter.Seq[string]) ([]byte, error) {
	errDamaged := errors.New("the encrypted identity file is damaged; use another copy, or the custodian's paper")
	encrypted, err := io.ReadAll(armor.NewReader(strings.NewReader(armored)))
	if err != nil {
		return nil, errDamaged
	}
	failure := errors.New("it has a passphrase; run the program in a terminal, or pass --passphrase-file")
	for passphrase := range passphrases {
		failure = errors.New("the passphrase is wrong")
		key, err := age.NewScryptIdentity(passphrase)
		if err != nil { // it is empty
			continue
		}
		key.SetMaxWorkFactor(20) // Conclave writes 18, and each step doubles the memory that a planted file could demand
		text, err := decryptAge(encrypted, key)
		if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
			continue
		} else if err != nil {
			return nil, errDamaged
		}
		return text, nil
	}
	return nil, failure
}

func decryptAge(file []byte, keys ...age.Identity) ([]byte, error) {
	r, err := age.Decrypt(bytes.NewReader(file), keys...)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

type identityFile struct {
	Layout int    `json:"conclave_identity"`
	AgeKey string `json:"age_secret_key"`
	Seed   []byte `json:"ed25519_seed"`
	Shares []struct {
		Cluster    string `json:"cluster_id"`
		Generation uint32 `json:"generation"`
		Ceremony   string `json:"ceremony"`
		Sealed     []byte `json:"sealed"`
	} `json:"shares"`
}

// parseIdentity never passes on a library's error, which may quote the key.
func parseIdentity(text []byte) (shares []Share, _ error) {
	var identity identityFile
	err := json.Unmarshal(text, &identity)
	switch {
	case identity.Layout > 1:
		return nil, fmt.Errorf("the identity file has layout %d; use the program of the release that wrote it", identity.Layout)
	case err != nil || identity.Layout != 1:
		return nil, errors.New("it is not the JSON of a custodian's identity file; use an unedited copy, or the custodian's paper")
	}
	keys, err := identity.ageKeys()
	if err != nil {
		return nil, errors.New("the identity file's private key is damaged; use another copy, or the custodian's paper")
	}
	for _, s := range identity.Shares {
		// A damaged share must not block the others, which may be the ones that the backup needs.
		if plain, err := decryptAge(s.Sealed, keys...); err == nil && len(plain) >= shareSize {
			point := [shareSize]byte(plain[len(plain)-shareSize:])
			shares = append(shares, Share{withoutHyphens(s.Cluster), withoutHyphens(s.Ceremony), s.Generation, point})
		}
	}
	if len(shares) == 0 && len(identity.Shares) > 0 {
		return nil, errors.New("the identity file's shares are damaged; use another copy, or the custodian's paper")
	}
	return shares, nil
}

// ageKeys returns the keys for the shares of a classical master and of a post-quantum master.
func (f identityFile) ageKeys() ([]age.Identity, error) {
	classical, err := age.ParseX25519Identity(f.AgeKey)
	if err != nil {
		return nil, err
	}
	seed, err := hkdf.Key(sha512.New384, f.Seed, nil, "conclave/v1/ceremony/custodian-hybrid", 32)
	if err != nil {
		return nil, err
	}
	encoded, err := bech32.EncodeFromBase256("age-secret-key-pq-", seed)
	if err != nil {
		return nil, err
	}
	hybrid, err := age.ParseHybridIdentity(strings.ToUpper(encoded))
	return []age.Identity{classical, hybrid}, err
}

// A paper has 20 lines of seven words, each followed by a word that checks the line. A word has 11 bits.
const (
	paperLines, dataWords, wordBits = 20, 7, 11
	paperSize                       = 192
	paperTitle                      = "Conclave custodian:"
)

func parsePaper(lines []string) (Share, error) {
	custodian, rows, err := paperRows(lines)
	if err != nil {
		return Share{}, err
	}
	bits := new(big.Int)
	for _, row := range rows {
		for _, word := range row[:dataWords] {
			bits.Lsh(bits, wordBits).Or(bits, big.NewInt(int64(word)))
		}
	}
	b := bits.Rsh(bits, paperLines*dataWords*wordBits-8*paperSize).FillBytes(make([]byte, paperSize))
	if sum := sha256.Sum256([]byte(field("conclave/v1/ceremony/paper") + field(string(b[:188])))); !bytes.Equal(sum[:4], b[188:]) {
		return Share{}, fmt.Errorf("the paper's checksum is wrong: %s", locateMistake(custodian, rows))
	}
	if b[0] > 2 {
		return Share{}, fmt.Errorf("the paper has layout %d; use the program of the release that wrote it", b[0])
	}
	return Share{
		point: [shareSize]byte(b[70:120]), cluster: hex.EncodeToString(b[152:168]), dealing: hex.EncodeToString(b[168:184]),
		generation: uint32(binary.BigEndian.Uint16(b[184:])),
	}, nil
}

// paperRows returns the name in the title, and the words of each line as their positions in the word list.
// It ignores numbers, punctuation, and lines with few words of the list, such as a note. The checksum finds anything that this misreads.
func paperRows(lines []string) (custodian string, rows [][]int, _ error) {
	for _, line := range lines {
		if _, name, found := strings.Cut(line, paperTitle); found {
			custodian = strings.TrimSpace(name)
			continue
		}
		var row []int
		known := 0
		for word := range strings.FieldsFuncSeq(strings.ToLower(line), func(r rune) bool { return !unicode.IsLetter(r) }) {
			if row = append(row, wordPosition(word)); row[len(row)-1] >= 0 {
				known++
			}
		}
		switch number := len(rows) + 1; {
		case known < dataWords-1:
			continue
		case len(row) != dataWords+1:
			return "", nil, fmt.Errorf("line %d of the paper has %d words, and needs %d", number, len(row), dataWords+1)
		case known < len(row):
			return "", nil, fmt.Errorf("word %d in line %d of the paper is not in the word list; check its spelling, "+
				"or type only its first four letters", slices.Index(row, -1)+1, number)
		}
		rows = append(rows, row)
	}
	switch {
	case len(rows) == 0:
		return "", nil, errors.New("it is neither an identity file nor a paper, which has 20 lines of 8 words")
	case len(rows) != paperLines:
		return "", nil, fmt.Errorf("the paper has %d lines of words, and needs %d; give each paper its own file", len(rows), paperLines)
	}
	return custodian, rows, nil
}

// wordPosition finds a word of BIP 39's list, or its first four letters or more. It returns -1 for any other word.
func wordPosition(typed string) int {
	list := bip39.EnglishWordList
	i, whole := slices.BinarySearch(list, typed)
	if whole || (len(typed) >= 4 && i < len(list) && strings.HasPrefix(list[i], typed)) {
		return i
	}
	return -1
}

// locateMistake names the lines whose last word does not fit. That word also depends on the custodian's name.
func locateMistake(custodian string, rows [][]int) string {
	var wrong []string
	for i, row := range rows {
		var words []string
		for _, word := range row[:dataWords] {
			words = append(words, bip39.EnglishWordList[word])
		}
		line := field(custodian) + u64(uint64(i+1)) + field(strings.Join(words, " "))
		sum := sha256.Sum256([]byte(field("conclave/v1/ceremony/paper-line") + line))
		if int(binary.BigEndian.Uint16(sum[:])>>(16-wordBits)) != row[dataWords] {
			wrong = append(wrong, strconv.Itoa(i+1))
		}
	}
	switch {
	case len(wrong) == 0:
		return "its lines come from two papers"
	case len(wrong) > paperLines-2: // with a wrong name, a line fits only by chance
		return `to learn which line is mistyped, begin the file with the line "` + paperTitle + ` NAME", as on the paper`
	}
	return "check line " + strings.Join(wrong, " and line ")
}
