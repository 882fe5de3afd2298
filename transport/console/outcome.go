package console

import (
	"net/url"
	"time"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// confirmationLife keeps a bookmark from repeating a confirmation.
const confirmationLife = 2 * time.Minute

// confirm leads to a page that says what a form did. The sentence travels in the address, because another tab's live update would
// consume a cookie. It is sealed for this viewer, so no link can claim that something was done.
func (v *visit) confirm(address, did string) error {
	next, err := url.Parse(address)
	if err != nil {
		return err
	}
	if box, err := v.seal(v.confirmationPurpose(), did, confirmationLife); err == nil { // the change was made, so no error is shown
		query := next.Query()
		query.Set("done", box)
		next.RawQuery = query.Encode()
	}
	return v.redirect(next.String())
}

func (v *visit) confirmationPurpose() string { return "done by " + v.sessionOf(v.r).Who }

// confirmation returns the sentence that confirm has put into the address, or "".
func (v *visit) confirmation() (did string) {
	if v.r == nil || v.get("done") == "" || !v.unseal(v.confirmationPurpose(), v.get("done"), &did) {
		return ""
	}
	return did
}

// unfinished answers a form whose call returned an error. The change may wait for approval, may have been made, or was refused,
// in which case again shows the form with the error. Key is empty if the change is not about one.
func (v *visit) unfinished(err error, key string, again func(error) error) error {
	switch request := kind.Metadata(err)[kind.MetaRequest]; {
	case request != "":
		return v.confirm(to("request", "id", request), "Asked for approval. The change waits in this request.")
	case kind.Of(err) == kind.BarrierPending || kind.Of(err) == kind.Deadline || kind.Of(err) == kind.Unavailable:
		return v.render("done", frame{Title: "Not confirmed yet", Section: "keys"}.with(err), &vaultpb.KeyReply{Key: &vaultpb.Key{Name: key}})
	case kind.Of(err) == kind.RequestExpired: // the form is shown again with a new request id
		return again(kind.New(kind.RequestExpired, "this form was open for too long, so nothing was done now. Check it and send it again", nil))
	}
	return again(err)
}

// stale returns an error if the key is no longer as the form has shown it.
func (v *visit) stale(k *vaultpb.Key) error {
	if v.get("revision") == text(k.GetRevision()) {
		return nil
	}
	return kind.New(kind.Conflict,
		"the key has changed since you looked, perhaps by this very form. Nothing was done now; this is how it stands", nil)
}
