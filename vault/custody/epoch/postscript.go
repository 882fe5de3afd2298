package epoch

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// A postscript is a section of text after the PEM block of a recovery request or plan. It holds the fields that were added after
// release 0.3. That release refuses an unknown field or a second PEM block, but ignores other text, so custodians need not upgrade
// their program during an incident.
const (
	postscriptBegin = "[plan]"
	postscriptEnd   = "[end]"
	lineWidth       = 64
)

// KeyMaker says who generated the new administrator's key, and can therefore vouch for it. It is empty in a plan of release 0.3.
type KeyMaker string

// These are the people who may have generated the new administrator's key.
const (
	// ByOperator means that the operator's guided recovery generated the key on the node's machine.
	ByOperator KeyMaker = "operator"
	// ByOwner means that the new administrator generated the key, with conclave client-cert request.
	ByOwner KeyMaker = "administrator"
)

// postscript holds the fields that are written after a file's PEM block. In a request file, it holds the whole recovery plan. In a plan
// file, it holds only KeyMaker.
type postscript struct {
	KeyMaker      KeyMaker     `cbor:"1,keyasint,omitempty"`
	Addresses     []string     `cbor:"2,keyasint,omitempty"`
	Administrator []byte       `cbor:"3,keyasint,omitempty"`
	Nodes         []fsm.NodeID `cbor:"4,keyasint,omitempty"`
}

func (p postscript) appendTo(file []byte) ([]byte, error) {
	body, err := cbor.Marshal(p)
	if err != nil {
		return nil, err
	}
	file = append(file, postscriptBegin+"\n"...)
	for line := range slices.Chunk(base64.StdEncoding.AppendEncode(nil, body), lineWidth) {
		file = append(append(file, line...), '\n')
	}
	return append(file, postscriptEnd+"\n"...), nil
}

var errPostscript = errors.New("its last part, from " + postscriptBegin + " to " + postscriptEnd + ", is damaged: ask for the file again")

// readPostscript parses the postscript that follows a file's PEM block. It returns nil if the file has no postscript.
func readPostscript(file []byte) (*postscript, error) {
	_, rest, _ := bytes.Cut(undoMailFormatting(file), []byte("-----END"))
	_, rest, found := bytes.Cut(rest, []byte(postscriptBegin))
	if !found {
		return nil, nil
	}
	encoded, _, whole := bytes.Cut(rest, []byte(postscriptEnd))
	body, err := base64.StdEncoding.AppendDecode(nil, textfile.WithoutSpace(encoded))
	var p postscript
	if !whole || err != nil || decoding.Unmarshal(body, &p) != nil || !slices.Contains([]KeyMaker{"", ByOperator, ByOwner}, p.KeyMaker) {
		return nil, errPostscript
	}
	return &p, nil
}

var (
	quotation = lazyregexp.New(`(?m)^[> \t]+`)
	boundary  = lazyregexp.New(`-----(BEGIN|END)\s+CONCLAVE\s+(EPOCH|RECOVERY)\s+(REQUEST|ANSWER|PLAN)-----\s*`)
	blankLine = lazyregexp.New(`\s*\n`)
)

// undoMailFormatting undoes what mail and chat programs do to pasted text: they quote it, join or break its lines, and add empty lines.
func undoMailFormatting(file []byte) []byte {
	text := bytes.ReplaceAll(textfile.Unmarked(file), []byte("\u00a0"), []byte(" "))
	text = boundary.ReplaceAll(quotation.ReplaceAll(text, nil), []byte("\n-----$1 CONCLAVE $2 $3-----\n"))
	return blankLine.ReplaceAll(text, []byte("\n"))
}

// WithPlan attaches to the request a plan of what custodians should do once the new epoch has begun. The plan changes the request's
// verification words, but not the custodians' answers. The plan lacks the cluster's CA certificate, because that certificate cannot be read
// until the backup has been opened.
func (r Request) WithPlan(p Plan) Request {
	p.Contact = ceremony.Contact{ClusterID: r.Roster().ClusterID, Addresses: p.Contact.Addresses}
	p.Roster = fsm.RosterHash(r.Begin.Roster)
	r.Plan = &p
	return r
}

func (r Request) checkPlan() error {
	if r.Plan == nil {
		return nil
	}
	if r.Rehearsal {
		return errors.New("it starts no epoch, but has a plan for one")
	}
	p := *r.Plan
	p.Contact.Authority = []byte{0} // a placeholder, because a request's plan has no CA certificate: see WithPlan
	if err := p.check(); err != nil || len(p.Administrator) == 0 {
		return err
	}
	// The name is shown to custodians, so it must be valid.
	if err := fsm.ValidPersonName(p.administratorName()); err != nil {
		return fmt.Errorf("the administrator in its plan: %w", err)
	}
	return nil
}

// administratorName returns the name in the plan's certificate request, or "" if there is no valid request.
func (p Plan) administratorName() string {
	request, err := x509.ParseCertificateRequest(p.Administrator)
	if err != nil {
		return ""
	}
	return request.Subject.CommonName
}

// describe says what custodians do after the epoch has begun.
func (p Plan) describe() string {
	steps := []string{"unseal it at " + strings.Join(p.Contact.Addresses, ", ")}
	if len(p.Administrator) > 0 {
		steps = append(steps, "make "+p.administratorName()+" an administrator")
	}
	if len(p.Nodes) > 0 {
		steps = append(steps, "admit "+strings.Join(texts(p.Nodes), ", "))
	}
	return strings.Join(steps, "; ")
}
