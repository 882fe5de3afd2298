package console

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type grantsView struct {
	Who, Path, Next string
	Grants          []*vaultpb.Grant
	SeesAll         bool
}

// grantsPage is for everyone: the API lists the viewer's own grants, and those on the paths that they oversee.
func grantsPage(v *visit) (err error) {
	view := grantsView{Who: v.get("who"), Path: v.get("path")}
	if view.SeesAll, err = v.may(string(fsm.ReadGrants), string(fsm.Everything)); err != nil {
		return err
	}
	reply, err := v.ListGrants(v.ctx(), &vaultpb.ListGrantsRequest{
		Who: view.Who, Path: view.Path, PageToken: v.get("after"), PageSize: pageSize,
	})
	if err != nil && kind.Of(err) != kind.InvalidArgument {
		return err
	}
	view.Grants, view.Next = reply.GetItems(), reply.GetNextPageToken()
	return v.render("grants", frame{Title: "Grants", Section: "grants"}.with(err), view)
}
