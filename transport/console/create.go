package console

import (
	"cmp"
	"fmt"
	"net/http"
	"reflect"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// createView is the form for an ordinary key. Wallets, CAs and imports have commands of their own.
type createView struct {
	Name, Algorithm, Class, Days, Description, Users, Labels string

	Classes   []classChoice
	RequestID string
	Denied    bool // the last attempt was, perhaps for want of a second factor
}

// Algorithms are grouped by what they are for.
func (createView) Algorithms() (all []choiceGroup) {
	for _, family := range []struct {
		hsm.Family
		purpose string
	}{
		{hsm.FamilyCipher, "Encrypt and decrypt"}, {hsm.FamilySign, "Sign and verify"}, {hsm.FamilyMAC, "Compute and verify MACs"},
		{hsm.FamilyDecrypt, "Encrypt with a public key"}, {hsm.FamilyAgree, "Agree on a key"}, {hsm.FamilyDecapsulate, "Encapsulate a key"},
	} {
		group := choiceGroup{Name: family.purpose}
		for _, a := range hsm.Algorithms() {
			if a.Family() == family.Family {
				group.Choices = append(group.Choices, choice{string(a), string(a)})
			}
		}
		all = append(all, group)
	}
	return all
}

func createPage(v *visit) error { return v.showCreate(nil) }

func (v *visit) showCreate(problem error) error {
	view := createView{Name: v.folder(), Algorithm: string(hsm.AES256GCM)}
	if v.r.Method == http.MethodPost { // a link must not choose who can use the key
		view = createView{
			Name: v.get("name"), Algorithm: v.get("algorithm"), Class: v.get("class"), Days: v.get("days"),
			Description: v.get("description"), Users: v.get("users"), Labels: v.get("labels"), Denied: kind.Of(problem) == kind.Denied,
		}
	}
	classes, err := v.classChoices()
	if err != nil {
		return err
	}
	view.Classes, view.Class, view.RequestID = classes, cmp.Or(view.Class, preselectedClass(classes)), newRequestID()
	return v.render("create", frame{Title: "Create a key", Section: "keys", Trail: trail("")}.with(problem), view)
}

func create(v *visit) error {
	every, wrongDays := parseDays(v.get("days"))
	labels, wrongLabels := parseLabels(v.get("labels"))
	if err := cmp.Or(wrongDays, wrongLabels); err != nil {
		return v.showCreate(err)
	}
	var users []string
	for user := range strings.SplitSeq(v.get("users"), ",") {
		if user = strings.TrimSpace(user); user != "" {
			users = append(users, user)
		}
	}
	if len(users) > 0 {
		labels = append(labels, &vaultpb.Label{Name: fsm.UsersLabel, Value: strings.Join(users, ",")})
	}
	return v.createKey(&vaultpb.CreateKeyRequest{
		RequestId: v.get("id"), Name: v.get("name"), Algorithm: v.get("algorithm"), Class: v.get("class"),
		Description: v.get("description"), Labels: labels, RotateEvery: durationpb.New(every),
	}, v.showCreate)
}

func (v *visit) createKey(req *vaultpb.CreateKeyRequest, again func(error) error) error {
	reply, err := v.CreateKey(v.ctx(), req)
	if err != nil {
		return v.unfinished(err, req.GetName(), again)
	}
	k := reply.GetKey()
	return v.confirmKey(k, fmt.Sprintf("Created key %s (%s, class %s). Version %d is %s.",
		k.GetName(), k.GetAlgorithm(), k.GetClass(), k.GetPrimaryVersion(), advice.KeyStanding(k)))
}

// confirmKey confirms a change on the key's page, or in the list if the viewer may not read the key as it is now.
func (v *visit) confirmKey(k *vaultpb.Key, did string) error {
	if v.sees(k.GetName()) != nil {
		return v.confirm(to("keys"), did)
	}
	return v.confirm(to("key", "name", k.GetName()), did)
}

// parseLabels reads one NAME=VALUE from each line.
func parseLabels(typed string) (all []*vaultpb.Label, _ error) {
	for line := range strings.Lines(typed) {
		name, value, valued := strings.Cut(strings.TrimSpace(line), "=")
		if valued {
			all = append(all, &vaultpb.Label{Name: strings.TrimSpace(name), Value: strings.TrimSpace(value)})
		} else if name != "" {
			return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("the label %.40q has no value: write NAME=VALUE on each line", name), nil)
		}
	}
	return all, nil
}

// creationOf returns the call that executes an approved creation, or nil if the command has more than the form can ask for.
func creationOf(command fsm.Command) *vaultpb.CreateKeyRequest {
	c, creates := command.(fsm.CreateKey)
	fromForm := fsm.CreateKey{
		Name: c.Name, Algorithm: c.Algorithm, Class: c.Class, Labels: c.Labels, RotateEvery: c.RotateEvery,
		Metadata: fsm.Metadata{Description: c.Description},
	}
	if !creates || !reflect.DeepEqual(c, fromForm) {
		return nil
	}
	req := &vaultpb.CreateKeyRequest{
		RequestId: newRequestID(), Name: string(c.Name), Algorithm: c.Algorithm, Class: c.Class, Description: c.Description,
		RotateEvery: durationpb.New(c.RotateEvery),
	}
	for _, l := range c.Labels {
		req.Labels = append(req.Labels, &vaultpb.Label{Name: l.Name, Value: l.Value})
	}
	return req
}
