package console

import "github.com/conclave-vault/conclave/transport/vaultpb"

// acknowledge closes an event of misuse. Sending the form twice does no harm.
func acknowledge(v *visit) error {
	if _, err := v.AcknowledgeAlert(v.ctx(), &vaultpb.AcknowledgeAlertRequest{RequestId: newRequestID(), Id: v.get("event")}); err != nil {
		return err
	}
	return v.redirect(Prefix)
}
