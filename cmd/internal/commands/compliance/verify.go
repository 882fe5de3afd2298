package compliance

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/cmd/internal/commands/report"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/vault/audit/proof"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// verified is what a good file proved, and what it did not.
type verified struct {
	OK        bool     `json:"ok"`
	SHA256    string   `json:"sha256"`
	Cluster   string   `json:"cluster"`
	Maker     string   `json:"maker"`
	Profile   string   `json:"profile"`
	Summary   []count  `json:"summary"`
	Proven    []string `json:"proven"`
	NotProven []string `json:"not_proven"`
	Warnings  []string `json:"warnings"`
}

// verify believes the CA and nothing else. export is what conclave log export wrote at the time of the report or later; nil: there is none.
func verify(text []byte, roots pki.Trusted, export io.Reader) (verified, error) {
	s, err := decode(text)
	if err != nil {
		return verified{}, err
	}
	r := s.Report
	keys, err := proof.KeysOf(r.Log.Certificates, roots)
	if err != nil {
		return verified{}, fmt.Errorf("the report belongs to another cluster, or needs the CA certificate that was current when it was "+
			"signed: %w", err)
	}
	head, signers, err := proof.Open(r.Log.Checkpoint, keys)
	if err != nil {
		return verified{}, fmt.Errorf("the report's checkpoint: %w", err)
	}
	if strings.Count(r.Log.Checkpoint, "\n— ") != len(signers) { // a note may have signatures that nobody checks, and the page would show them
		return verified{}, errors.New("the report's checkpoint has a signature that is not a node's")
	}
	if head.Cluster != r.Cluster {
		return verified{}, fmt.Errorf("the checkpoint belongs to cluster %s, but the report names another", head.Cluster)
	}
	event, err := issued(r.Maker.Event)
	if err != nil || event.Leaf >= head.Size || tlog.CheckRecord(r.Maker.Path, int64(head.Size), head.Root, int64(event.Leaf), tlog.RecordHash(r.Maker.Event)) != nil {
		return verified{}, errors.New("the signer's certificate is not in the log of the checkpoint")
	}
	if event.who != r.Maker.Who || event.SubjectID != r.Maker.Certificate || event.key != digest(r.Maker.Key) {
		return verified{}, errors.New("the report was not signed by the identity that it names")
	}
	if err := r.coherent(); err != nil {
		return verified{}, err
	}
	v := verified{
		OK: true, Cluster: r.Cluster, Maker: event.who, Profile: r.Profile.Name, Summary: r.summary(), Warnings: r.warnings(event),
		Proven: []string{
			fmt.Sprintf("The checkpoint of %d events was signed by %s, for which the CA vouches.", head.Size, signers[0]),
			fmt.Sprintf("That log records certificate %s for %s at leaf %d, issued by %s and valid until %s.",
				event.SubjectID, event.who, event.Leaf, line(event.Actor.Name()), plain.Day(event.ends)),
			"The key of that certificate signed the report, and the text of the file was not changed since.",
		},
		NotProven: []string{
			"The evidence, the verdicts and the list of nodes are the maker's word: the cluster signs its log, not its answers.",
			"The time is the maker's word. The report was signed after its checkpoint, but nothing shows how long after.",
		},
	}
	if v.SHA256, err = r.sum(); err != nil {
		return verified{}, err
	}
	if export == nil {
		v.NotProven = append(v.NotProven, "Whether the log leads to the checkpoint, and whether the maker's certificate was revoked: give an export with --log.")
		return v, nil
	}
	if err := v.follow(export, r, head, event.ends, proof.Trust{Roots: roots, Keys: keys}); err != nil {
		return verified{}, err
	}
	return v, nil
}

// coherent refuses what the program never writes: a verdict that its own findings do not bear out, or a known profile with controls left out.
func (r Report) coherent() error {
	if r.Notice != notice {
		return errors.New("the report lacks the notice that it is not a certification")
	}
	for _, c := range r.Controls {
		overstated := func(f Finding) bool {
			return f.Verdict == Met && (r.Development || f.Seen == "" || len(f.Problems)+len(f.Gaps) > 0) || !slices.Contains([]Verdict{Met, NotMet, NotChecked}, f.Verdict)
		}
		if c.Verdict != c.verdict() || slices.ContainsFunc(c.Findings, overstated) {
			return fmt.Errorf("the verdict of control %.40q does not follow from its findings", c.ID)
		}
	}
	if p := r.builtIn(); p != nil && (r.Profile.Title != quote.Line(p.Title) || r.Covers != quote.Line(p.Covers) || !slices.EqualFunc(r.Controls, p.Controls, Control.states)) {
		return fmt.Errorf("the report names the profile %s, but has other controls", p.Name)
	}
	return nil
}

// builtIn is the report's profile, if this release has the very file.
func (r Report) builtIn() *profile {
	if p, err := parseProfile(builtInText(r.Profile.Name)); err == nil && p.sha256 == r.Profile.SHA256 {
		return p
	}
	return nil
}

// states reports whether the control has all that a profile says of it.
func (c Control) states(req requirement) bool {
	want := req.control()
	return c.ID == want.ID && c.Subject == want.Subject && c.Unchecked == want.Unchecked && c.Outside == want.Outside &&
		slices.EqualFunc(c.Findings, req.Checks, func(f Finding, u use) bool { return f.Check == u.Check })
}

func (r Report) warnings(maker issue) []string {
	all := []string{}
	if r.Development {
		all = append(all, "The cluster is one for development.")
	}
	if table, err := report.LoadStrengths(""); err != nil || table.SHA256 != r.Strengths.SHA256 {
		all = append(all, "The table of strengths is not the one that is built into this release. Ask for its file, and compare its SHA-256.")
	}
	if r.builtIn() == nil {
		all = append(all, "The profile is not one that is built into this release. Ask for its file, and compare its SHA-256.")
	}
	if maker.role != fsm.RoleAuditor {
		all = append(all, "The maker is no auditor.")
	}
	return all
}

// follow verifies an export, and that it has the checkpoint's tree at its beginning.
func (v *verified) follow(export io.Reader, r Report, head proof.Checkpoint, ends time.Time, trust proof.Trust) error {
	var revoked *fsm.Event
	var last time.Time
	trust.Event = func(e fsm.Event) {
		if e.Leaf < head.Size {
			last = e.Time.Time()
		}
		if revoked == nil && e.Subject == "certificate/"+r.Maker.Certificate && e.To == "revoked" {
			revoked = &e
		}
	}
	log, err := proof.Verify(export, r.Log.Checkpoint, trust)
	if err != nil {
		return fmt.Errorf("the export, which must be as new as the report or newer: %w", err)
	}
	if made, err := issued(r.Maker.Event); err != nil || made.Leaf < log.First { // it could not show that the certificate was not revoked
		return fmt.Errorf("the export begins at leaf %d, after the signer's certificate was issued: "+
			"export an archive (conclave log export --data-dir)", log.First)
	}
	if log.First > 0 {
		v.Warnings = append(v.Warnings, fmt.Sprintf("The export begins at leaf %d. Earlier events are in the archives, and were not read.", log.First))
	}
	v.Proven = append(v.Proven, fmt.Sprintf("The export of %d events is whole, and its first %d lead to the checkpoint. "+
		"The last of those is of %s.", log.Events, head.Size-log.First, plain.Stamp(last)))
	switch {
	case last.After(ends):
		return fmt.Errorf("the signer's certificate expired on %s, before the report's checkpoint", plain.Day(ends))
	case revoked == nil:
		v.Proven = append(v.Proven, "The maker's certificate was not revoked up to the end of the export.")
	case revoked.Leaf < head.Size:
		return fmt.Errorf("the signer's certificate was revoked at leaf %d, before the report's checkpoint", revoked.Leaf)
	default:
		v.Warnings = append(v.Warnings, fmt.Sprintf("The maker's certificate was revoked on %s (%s). "+
			"Anyone who has its key could have signed this report after that.", plain.Day(revoked.Time.Time()), line(revoked.Reason)))
	}
	return nil
}
