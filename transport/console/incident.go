package console

import "github.com/conclave-vault/conclave/transport/vaultpb"

type incidentView struct {
	Name string
	*vaultpb.AnalyseIncidentReply
}

// incidentPage shows what conclave incident shows without --reason. It changes nothing.
func incidentPage(v *visit) error {
	name := v.get("name")
	reply, err := v.AnalyseIncident(v.ctx(), &vaultpb.AnalyseIncidentRequest{Key: name})
	if err != nil {
		return err
	}
	return v.render("incident", frame{Title: "If " + name + " is compromised", Section: "keys"}, incidentView{name, reply})
}
