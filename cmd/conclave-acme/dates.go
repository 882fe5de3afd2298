package main

import (
	"context"
	"encoding/json"
	"time"

	"github.com/smallstep/certificates/acme"
	"github.com/smallstep/nosql"
)

const (
	// backdate is how long before its issuance the cluster makes a certificate valid. A request cannot change it.
	backdate = time.Minute
	// startTolerance is how far from the present a notBefore may be and still mean "now": clocks differ, and challenges take time.
	startTolerance = 5 * time.Minute
)

// datesTable has the dates of each order that asked for any. The library's record does not distinguish them from its defaults.
var datesTable = []byte("conclave_order_dates")

// dates are the validity that an order asks for. Either may be zero.
type dates struct {
	NotBefore time.Time `json:"notBefore,omitzero"`
	NotAfter  time.Time `json:"notAfter,omitzero"`
}

// check refuses dates that a certificate issued now cannot have (RFC 8555 §7.4).
func (d dates) check(now time.Time, maxLife time.Duration) error {
	switch life := d.NotAfter.Sub(now); {
	case !d.NotBefore.IsZero() && d.NotBefore.Sub(now).Abs() > startTolerance:
		return acme.NewDetailedError(acme.ErrorMalformedType,
			"a certificate is valid from its issuance, so notBefore must be omitted or within %s of the present", startTolerance)
	case d.NotAfter.IsZero():
		return nil
	case life < time.Second:
		return acme.NewDetailedError(acme.ErrorMalformedType, "notAfter is in the past")
	case life > maxLife:
		return acme.NewDetailedError(acme.ErrorMalformedType,
			"notAfter is too late: the template allows %s, which is until %s", maxLife, now.Add(maxLife).UTC().Format(time.RFC3339))
	}
	return nil
}

// CreateOrder implements acme.DB.
func (r *records) CreateOrder(ctx context.Context, o *acme.Order) error {
	var asked dates
	if err := json.Unmarshal(payloadOf(ctx), &asked); err != nil {
		return acme.NewDetailedError(acme.ErrorMalformedType, "the order must be a JWS in the flattened JSON serialization")
	}
	if err := asked.check(time.Now(), r.template.GetMaxLife().AsDuration()); err != nil {
		return err
	}
	if err := r.DB.CreateOrder(ctx, o); err != nil || asked == (dates{}) {
		return err
	}
	encoded, err := json.Marshal(asked)
	if err != nil {
		return err
	}
	return r.file.Set(datesTable, []byte(o.ID), encoded)
}

// GetOrderFingerprint implements acme.FingerprintDB, which is the library's only call just before it signs. No order has an attested key.
// It checks the order again, and dates it from the present, because the cluster takes a lifetime and not an end.
func (r *records) GetOrderFingerprint(_ context.Context, o *acme.Order) (string, error) {
	if err := r.checkBinding(o.AccountID); err != nil {
		return "", err
	}
	var asked dates
	encoded, err := r.file.Get(datesTable, []byte(o.ID))
	if err == nil {
		err = json.Unmarshal(encoded, &asked)
	}
	if err != nil && !nosql.IsErrNotFound(err) {
		return "", err
	}
	now := time.Now().UTC()
	if asked.NotAfter.IsZero() {
		now = now.Truncate(time.Second)
		o.NotAfter = now.Add(r.template.GetLife().AsDuration())
	}
	o.NotBefore = now.Add(-backdate)
	return "", asked.check(now, r.template.GetMaxLife().AsDuration())
}
