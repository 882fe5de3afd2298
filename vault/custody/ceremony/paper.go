package ceremony

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/release"
)

// Paper is an identity with one share, in words. A share alone would open nothing: its custodian must also sign, and know his cluster.
//
// Each of its lines has seven words, and an eighth that checks them with the line's number and the custodian's name. So a slip is found in the line that has it.
// The bytes are: layout, signing seed, age key, share, hash of the genesis roster, cluster, ceremony, generation, roster version, and 4 bytes of a SHA-256 of all that.
type Paper struct {
	hsm.Redacted
	Name  fsm.CustodianName
	words *[]string // without the eighth ones; a pointer, so that fmt does not reach them where Format is not asked
}

// The size of a paper.
const (
	PaperLines  = 20
	lineWords   = 7
	paperLayout = 1
	// hybridLayout has the same fields, and says that the share is of a post-quantum master key.
	hybridLayout = 2
	paperBytes   = 1 + ed25519.SeedSize + ageBytes + ShareSize + 32 + 16 + 16 + 2 + 2 + 4
)

// An age key is written in Bech32 (BIP 173), 5 bits to a letter. The paper has those bits as they are, with their checksum.
const (
	agePrefix  = "AGE-SECRET-KEY-1"
	ageLetters = "QPZRY9X8GF2TVDW0S3JN54KHCE6MUA7L"
	ageLength  = 58
	ageBytes   = (5*ageLength + 7) / 8
)

// ErrPaper: words were not copied or typed as they were made. It quotes none of them.
var ErrPaper = errors.New("the words are not right")

// Paper writes down the share that is in force by the newest roster that this identity has seen. ErrNoShare, ErrOpen.
func (i *Identity) Paper(clusterID string) (Paper, error) {
	at := i.pinAt(clusterID)
	if at < 0 {
		return Paper{}, fmt.Errorf("%w: %s has not seen a ceremony of cluster %q to its end", ErrNoShare, i.name, clusterID)
	}
	roster := fsm.Roster{ClusterID: clusterID, Dealing: i.pins[at].Dealing}
	share, err := i.Share(roster)
	if err != nil {
		return Paper{}, err
	}
	defer share.Wipe()
	stored, _ := i.latest(roster)
	cluster, err1 := uuid.Parse(clusterID)
	dealing, err2 := uuid.Parse(string(stored.Ceremony))
	if err := errors.Join(err1, err2); err != nil {
		return Paper{}, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	key := make([]byte, ageBytes)
	defer clear(key)
	for n, letter := range strings.TrimPrefix(i.keys.age.String(), agePrefix) {
		for j := range 5 {
			key[(5*n+j)/8] |= byte(strings.IndexRune(ageLetters, letter)>>(4-j)&1) << (7 - (5*n+j)%8)
		}
	}
	b := slices.Concat([]byte{paperLayout}, i.keys.sign.Seed(), key, share.Encode(), i.pins[at].Roster[:], cluster[:], dealing[:])
	if i.PostQuantum(roster) {
		b[0] = hybridLayout
	}
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(b, uint16(stored.Generation)), uint16(stored.Version))
	b = append(b, paperSum(b)...)
	defer clear(b)
	words := wordsOf(b, PaperLines*lineWords)
	return Paper{Name: i.name, words: &words}, nil
}

func paperSum(b []byte) []byte {
	f := newFrame("conclave/v1/ceremony/paper").bytes(b)
	defer clear(f)
	sum := f.sum()
	return sum[:4]
}

func (p Paper) checkWord(number int, line []string) string {
	sum := newFrame("conclave/v1/ceremony/paper-line").text(string(p.Name)).number(number).text(strings.Join(line, " ")).sum()
	return wordsOf(sum[:], 1)[0]
}

// Lines are the lines to write down, each with its number.
func (p Paper) Lines() (lines []string) {
	for line := range slices.Chunk(*p.words, lineWords) {
		number := len(lines) + 1
		lines = append(lines, fmt.Sprintf("%2d  %s %s", number, strings.Join(line, " "), p.checkWord(number, line)))
	}
	return lines
}

// NewPaper begins to read a custodian's paper.
func NewPaper(name fsm.CustodianName) Paper { return Paper{Name: name, words: new([]string)} }

// Next is the number of the line that Add takes next; beyond PaperLines when all are there.
func (p Paper) Next() int { return len(*p.words)/lineWords + 1 }

// Add takes the next line, with or without its number. The first four letters of a word are enough. ErrPaper says which word to look at, and changes nothing.
func (p Paper) Add(typed string) error {
	number, line := p.Next(), strings.Fields(typed)
	if len(line) > 0 && strings.Trim(line[0], "0123456789.:") == "" {
		line = line[1:]
	}
	if len(line) != lineWords+1 || number > PaperLines {
		return fmt.Errorf("%w: line %d has %d words, and you typed %d", ErrPaper, number, lineWords+1, len(line))
	}
	for i := range line {
		var known bool
		if line[i], known = wordOf(line[i]); !known {
			return fmt.Errorf("%w: word %d of line %d is not in the word list; check its spelling, or type its first four "+
				"letters only", ErrPaper, i+1, number)
		}
	}
	switch {
	case line[lineWords] == p.checkWord(number, line[:lineWords]):
		*p.words = append(*p.words, line[:lineWords]...)
		return nil
	case number == 1:
		return fmt.Errorf("%w: line 1 has a wrong checksum. A word differs from the paper, or the name on it is not %s", ErrPaper, p.Name)
	}
	return fmt.Errorf("%w: line %d has a wrong checksum. A word differs from the paper, two have changed places, or it is "+
		"another line", ErrPaper, number)
}

// Identity makes the identity that a whole paper has. ErrPaper.
func (p Paper) Identity() (*Identity, error) {
	b := bytesOf(*p.words)
	defer clear(b)
	if p.Next() <= PaperLines || !bytes.Equal(paperSum(b[:paperBytes-4]), b[paperBytes-4:paperBytes]) {
		return nil, fmt.Errorf("%w: each line is valid, but the overall checksum is wrong: lines are missing, or come "+
			"from two papers", ErrPaper)
	}
	if err := release.Check(ErrPaper, "the paper has layout", b[0], hybridLayout); err != nil {
		return nil, err
	}
	rest := b
	take := func(n int) (part []byte) { part, rest = rest[:n], rest[n:]; return part }
	layout, seed, key, encoded, root := take(1)[0], take(ed25519.SeedSize), take(ageBytes), take(ShareSize), [32]byte(take(32))
	stored := StoredShare{ClusterID: uuid.UUID(take(16)).String(), Ceremony: fsm.CeremonyID(uuid.UUID(take(16)).String())}
	stored.Generation, stored.Version = uint32(binary.BigEndian.Uint16(take(2))), uint32(binary.BigEndian.Uint16(take(2)))
	letters := make([]byte, ageLength)
	defer clear(letters)
	for n := range letters {
		value := 0
		for bit := 5 * n; bit < 5*n+5; bit++ {
			value = value<<1 | int(key[bit/8]>>(7-bit%8)&1)
		}
		letters[n] = ageLetters[value]
	}
	opener, err1 := age.ParseX25519Identity(agePrefix + string(letters))
	share, err2 := DecodeShare(encoded)
	if err1 != nil || err2 != nil || layout < paperLayout || stored.Generation == 0 { // the causes may quote the key
		return nil, fmt.Errorf("%w: the checksums match, but this is not an identity that this release knows", ErrPaper)
	}
	defer share.Wipe()
	i := &Identity{name: p.Name, keys: &identityKeys{age: opener, sign: ed25519.NewKeyFromSeed(seed)}}
	recipient, err := i.HybridRecipient()
	if err != nil {
		return nil, err
	}
	if layout != hybridLayout {
		recipient = opener.Recipient().String()
	}
	if stored.Sealed, err = SealShareToCustodian(recipient, share, stored.info(p.Name)); err != nil {
		return nil, err
	}
	if err := errors.Join(i.StoreShare(stored), i.PinRoster(stored.ClusterID, root)); err != nil {
		return nil, err
	}
	if stored.Version > 0 {
		i.pins[0].Dealing = stored.Ceremony
	}
	return i, nil
}
