package console

import (
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// permission is what a form says about the viewer's right before they send it.
type permission struct {
	Refused string
	Factor  bool     // the viewer must show a second factor first
	Needs   []string // approvals
}

type right struct {
	action fsm.Action
	path   string
}

// permission asks once for each page, because between sites every call takes two round trips.
func (v *visit) permission(action fsm.Action, path string) (permission, error) {
	if p, asked := v.permissions[right{action, path}]; asked {
		return p, nil
	}
	p, err := v.askPermission(action, path)
	if err == nil {
		v.permissions[right{action, path}] = p
	}
	return p, err
}

// askPermission needs no dry run. A second factor is missing if assuming one improves the answer.
func (v *visit) askPermission(action fsm.Action, path string) (permission, error) {
	now, err := v.Explain(v.ctx(), &vaultpb.ExplainRequest{Action: string(action), Path: path})
	if err != nil || now.GetAllowed() && len(now.GetNeeds()) == 0 {
		return permission{}, err
	}
	then, err := v.Explain(v.ctx(), &vaultpb.ExplainRequest{Action: string(action), Path: path, Factor: true})
	p := permission{Needs: then.GetNeeds()}
	if p.Factor = then.GetAllowed() && (!now.GetAllowed() || len(p.Needs) < len(now.GetNeeds())); p.Factor {
		p.Refused = "it needs a second factor"
	} else if !now.GetAllowed() {
		p.Refused = strings.Join(now.GetReasons(), "; ")
	}
	return p, err
}

// seesAllKeys chooses the words for an empty list, so an error counts as no.
func (v *visit) seesAllKeys() bool {
	may, err := v.may(string(fsm.ReadKey), string(fsm.Everything))
	return may && err == nil
}

// Offered reports whether a page links to the form.
func (p permission) Offered() bool { return p.Refused == "" || p.Factor }
