package console

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// setting is a property of a whole key that a form changes.
type setting struct {
	action fsm.Action
	value  func(*vaultpb.Key) string                             // in words
	save   func(*visit, *vaultpb.Key) (*vaultpb.KeyReply, error) // sends the form's value
}

var settings = map[string]setting{
	"class":    {fsm.ActionOf(fsm.SetKeyClass{}), (*vaultpb.Key).GetClass, saveClass},
	"owner":    {fsm.ActionOf(fsm.UpdateKey{}), func(k *vaultpb.Key) string { return who(k.GetOwner()) }, saveOwner},
	"rotation": {fsm.ActionOf(fsm.UpdateKey{}), rotation, saveRotation},
}

func saveClass(v *visit, k *vaultpb.Key) (*vaultpb.KeyReply, error) {
	return v.SetKeyClass(v.ctx(), &vaultpb.SetKeyClassRequest{
		RequestId: v.get("id"), Name: k.GetName(), Class: v.get("class"), Reason: v.get("reason"),
	})
}

func saveOwner(v *visit, k *vaultpb.Key) (*vaultpb.KeyReply, error) {
	if v.get("owner") == "" {
		return nil, kind.New(kind.InvalidArgument, "name the new owner", nil)
	}
	return v.UpdateKey(v.ctx(), &vaultpb.UpdateKeyRequest{RequestId: v.get("id"), Name: k.GetName(), Owner: new(v.get("owner"))})
}

func saveRotation(v *visit, k *vaultpb.Key) (*vaultpb.KeyReply, error) {
	every, err := parseDays(v.get("days"))
	if err != nil {
		return nil, err
	}
	return v.UpdateKey(v.ctx(), &vaultpb.UpdateKeyRequest{RequestId: v.get("id"), Name: k.GetName(), RotateEvery: durationpb.New(every)})
}

// parseDays reads a rotation period; empty is 0.
func parseDays(typed string) (time.Duration, error) {
	if typed == "" {
		return 0, nil
	}
	days, err := strconv.ParseFloat(strings.TrimSuffix(typed, "d"), 64) // 90d, as on the command line
	if seconds := math.Round(days * day.Seconds()); err == nil && seconds >= fsm.MinPeriod.Seconds() && seconds <= fsm.MaxPeriod.Seconds() {
		return time.Duration(seconds) * time.Second, nil
	}
	return 0, kind.New(kind.InvalidArgument, fmt.Sprintf(
		"%.40q is not a rotation period: give a number of days, such as 90, or leave the field empty. A period lasts from %s to %s",
		typed, plain.Duration(fsm.MinPeriod), plain.Duration(fsm.MaxPeriod)), nil)
}

// rotation says when a key gets a new version.
func rotation(k *vaultpb.Key) string {
	switch every := k.GetRotateEvery().AsDuration(); {
	case every > 0:
		return "every " + plain.Duration(every) + dueEarlier(k, every)
	case k.GetNextRotationAt() != nil:
		return "the period of its class"
	case advice.KindOf(k).Rotation == fsm.RotatesNever:
		return "never"
	}
	return "no schedule"
}

// dueEarlier qualifies a key's own period if the schedule does not wait for it, as when the class has a shorter one.
func dueEarlier(k *vaultpb.Key, every time.Duration) string {
	for _, v := range k.GetVersions() {
		if v.GetVersion() != k.GetPrimaryVersion() || k.GetNextRotationAt() == nil {
			continue
		}
		if after := k.GetNextRotationAt().AsTime().Sub(v.GetActivatedAt().AsTime()); after < every {
			return fmt.Sprintf(" (but version %d is due after %s)", v.GetVersion(), plain.Roughly(after))
		}
	}
	return ""
}

// controls summarises a class for someone who chooses one.
func controls(c *vaultpb.Class) string {
	var all []string
	if c.GetHardwareOnly() {
		all = append(all, "hardware HSMs only")
	}
	if c.GetMfa() {
		all = append(all, "second factor")
	}
	for _, rule := range c.GetApprovals() {
		all = append(all, plain.Count(int(rule.GetQuorum()), "approval")+" to "+rule.GetOperation())
	}
	if every := c.GetRotateEvery().AsDuration(); every > 0 {
		all = append(all, "rotation every "+plain.Duration(every))
	}
	if period := c.GetRecipientPeriod().AsDuration(); period > 0 {
		all = append(all, "recipient period "+plain.Duration(period))
	}
	if lifetime := c.GetDataLifetime().AsDuration(); lifetime > 0 {
		all = append(all, "data lifetime "+plain.Duration(lifetime))
	}
	if ahead := c.GetPublishBefore().AsDuration(); ahead > 0 {
		all = append(all, "public keys appear "+plain.Duration(ahead)+" ahead")
	}
	if after := c.GetAutoDestroy().AsDuration(); after > 0 {
		all = append(all, "finished versions are destroyed after "+plain.Duration(after))
	}
	all = append(all, c.GetUsageLog()+" usage log", "destruction waits "+plain.Duration(c.GetMinDestroyWait().AsDuration()))
	return strings.Join(all, ", ")
}

type settingView struct {
	permission
	Key             *vaultpb.Key
	Setting, Now    string
	Owner, Days     string // as typed, like Reason
	Reason          string
	Classes         []*vaultpb.Class
	Class           string                   // the chosen one; empty: none yet
	Check           *vaultpb.CheckClassReply // nil: the viewer may not ask for it
	UnderSignOff    string                   // why the move needs the approvals to destroy
	Destroys        string                   // the warning about a class with auto_destroy
	AddressRisk     string                   // of the move, or of any rotation period
	Findings        []advice.Finding
	RequestID, Here string
}

func (v *visit) askedSetting() (setting, *vaultpb.Key, error) {
	s, known := settings[v.get("set")]
	if !known {
		return s, nil, kind.New(kind.InvalidArgument, "there is no such setting: choose one on the key's page", nil)
	}
	k, err := v.key(v.get("name"))
	return s, k, err
}

func settingPage(v *visit) error { return v.showSetting(nil) }

func (v *visit) showSetting(problem error) error {
	s, k, err := v.askedSetting()
	if err != nil {
		return err
	}
	view := settingView{Key: k, Setting: v.get("set"), Now: s.value(k), RequestID: newRequestID()}
	view.Here = strings.TrimPrefix(to("setting", "name", k.GetName(), "set", view.Setting, "class", v.get("class")), Prefix)
	if every := k.GetRotateEvery().AsDuration(); v.r.Method == http.MethodPost {
		view.Owner, view.Days, view.Reason = v.get("owner"), v.get("days"), v.get("reason")
	} else if every > 0 {
		view.Days = strconv.FormatFloat(float64(every)/float64(day), 'f', -1, 64)
	}
	if view.Setting == "rotation" && advice.MayHoldFunds(k) {
		view.AddressRisk = advice.RotationHarm(k, true)
	}
	if view.permission, err = v.permission(s.action, k.GetName()); err == nil && view.Setting == "class" {
		err = v.previewClass(&view)
	}
	if err != nil {
		return err
	}
	f := frame{Title: "Change the " + view.Setting + " of " + k.GetName(), Section: "keys", Trail: trail(k.GetName())}
	return v.render("setting", f.with(problem), view)
}

func (v *visit) previewClass(view *settingView) error {
	classes, err := v.ListClasses(v.ctx(), &vaultpb.ListClassesRequest{})
	view.Classes = classes.GetItems()
	chosen := v.get("class")
	if chosen == view.Key.GetClass() || !slices.ContainsFunc(view.Classes, func(c *vaultpb.Class) bool { return c.GetName() == chosen }) {
		return err
	}
	view.Class = chosen
	named := func(c *vaultpb.Class) bool { return c.GetName() == chosen }
	view.AddressRisk = advice.AddressRiskIn(view.Key, view.Classes[slices.IndexFunc(view.Classes, named)])
	if advice.KindOf(view.Key).AutoDestroy {
		view.Destroys = advice.DestroyingClass(view.Classes[slices.IndexFunc(view.Classes, named)])
	}
	view.UnderSignOff = advice.MoveUnderSignOff(v.ctx(), v, chosen, view.Key.GetClass())
	q := &vaultpb.ListDependantsRequest{Name: view.Key.GetName()}
	if answer := advice.AskDependants(v.ctx(), v, q, advice.KeyPatience); answer.Warns() {
		view.Findings = answer.Findings()
	}
	if may, err := v.may(string(fsm.CheckClass), ""); err != nil || (!may && !view.Offered()) {
		return err
	}
	view.Check, err = v.CheckClass(v.ctx(), &vaultpb.CheckClassRequest{Key: view.Key.GetName(), Class: &vaultpb.Class{Name: chosen}})
	if breaks := view.Check.GetBreaks(); len(breaks) > 0 && view.Refused == "" {
		view.Refused = breaks[0].GetWhy()
	}
	return err
}

func saveSetting(v *visit) error {
	s, k, err := v.askedSetting()
	if err != nil {
		return err
	}
	if err := v.stale(k); err != nil {
		return v.showSetting(err)
	}
	reply, err := s.save(v, k)
	if err != nil {
		return v.unfinished(err, k.GetName(), v.showSetting)
	}
	was, is := s.value(k), s.value(reply.GetKey())
	if was == is {
		return v.confirmKey(k, fmt.Sprintf("The %s of %s is unchanged: %s.", v.get("set"), k.GetName(), is))
	}
	return v.confirmKey(k, fmt.Sprintf("Changed the %s of %s from %s to %s.", v.get("set"), k.GetName(), was, is))
}
