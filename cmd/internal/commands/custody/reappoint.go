package custody

import (
	"context"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// reappointmentView is a ceremony for approvers as it is printed.
type reappointmentView struct {
	Ceremony  string         `json:"ceremony"`
	Phase     string         `json:"phase"`
	Approvers []approverView `json:"approvers"`
	NotAfter  string         `json:"not_after"`
	Signed    []string       `json:"signed"`
	Threshold uint32         `json:"threshold"`
}

type approverView struct {
	Name        string   `json:"name"`
	Role        fsm.Role `json:"role"`
	Key         string   `json:"key_sha256"`
	Certificate *string  `json:"certificate"` // the file, once there is one
}

func (v reappointmentView) text() string {
	var names, files []string
	for _, a := range v.Approvers {
		names = append(names, a.Name)
		if a.Certificate != nil {
			files = append(files, fmt.Sprintf("  %s: %s\n", a.Name, *a.Certificate))
		}
	}
	who := strings.Join(names, ", ")
	if len(files) == 0 {
		return appointmentView{Ceremony: v.Ceremony, Name: who, Signed: v.Signed, Threshold: v.Threshold}.text()
	}
	return fmt.Sprintf("%s can approve again until %s.\n\nNext, give each approver their certificate, to put beside the private key:\n%s",
		who, v.NotAfter, strings.Join(files, ""))
}

func holdReappointment(ctx context.Context, env Env, f *appointFlags) error {
	if f.request != "" || f.sole {
		return badUsage("--approver cannot be combined with --request or --sole: appoint the administrator in a separate ceremony")
	}
	if len(f.files) == 0 {
		return badUsage("--identity is needed")
	}
	approvers, outs, err := f.readApprovers()
	if err != nil {
		return err
	}
	o := confirmAppointment(env, f.fingerprint != "")
	o.Ceremony = f.ceremony
	return f.takePart(ctx, env, func(api vaultpb.CeremoniesClient, holders []*custodian.Holder) error {
		held, err := custodian.Reappoint(ctx, api, holders, approvers, f.ttl, o, progress(env))
		if err != nil {
			return err
		}
		view := reappointmentView{
			Ceremony: held.GetId(), Phase: held.GetPhase(), NotAfter: custodian.Stamp(custodian.FirstRecord(held).GetNotAfter()),
			Signed: newListedView(held).Signed, Threshold: held.GetRoster().GetThreshold(),
		}
		for i, a := range approvers {
			one := approverView{Name: a.Name, Role: a.Role, Key: hex.EncodeToString(a.Key[:])}
			if held.GetPhase() == string(fsm.PhaseDone) {
				if err := writeAppointed(ctx, held, a.Candidate, "an approver", outs[i]); err != nil {
					return err
				}
				one.Certificate = &outs[i]
			}
			view.Approvers = append(view.Approvers, one)
		}
		return env.PrintText(view, view.text())
	})
}

// readApprovers reads each request and compares its fingerprint. It also returns the file for each certificate.
func (f *appointFlags) readApprovers() (approvers []custodian.Approver, outs []string, _ error) {
	fingerprints := strings.Split(f.fingerprint, ",")
	if f.fingerprint != "" && len(fingerprints) != len(f.approvers) {
		return nil, nil, badUsage("--fingerprint needs one SHA-256 for each --approver, in the same order and separated by commas")
	}
	for i, file := range f.approvers {
		role := fsm.RoleUser
		if first, rest, cut := strings.Cut(file, "="); cut && slices.Contains(fsm.ClientRoles(), fsm.Role(first)) {
			role = fsm.Role(first)
			file = rest
		}
		who, err := readCandidate(file)
		if err != nil {
			return nil, nil, err
		}
		if f.fingerprint != "" {
			if err := who.Compare(file, strings.TrimSpace(fingerprints[i])); err != nil {
				return nil, nil, err
			}
		}
		out := besideRequest(file)
		if f.out != "" {
			out = filepath.Join(f.out, filepath.Base(out))
		}
		if slices.Contains(outs, out) {
			return nil, nil, badUsage("two certificates would be written to %s: give each approver's request once, under its own name", out)
		}
		if err := checkCertificateFile(out); err != nil {
			return nil, nil, err
		}
		approvers = append(approvers, custodian.Approver{Candidate: who, Role: role})
		outs = append(outs, out)
	}
	return approvers, outs, nil
}
