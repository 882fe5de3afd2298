package transport_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Names of the same length: one is a key's, and the other nobody's.
const forbidden, absent = "pay/real", "pay/none"

// outsider is a user with grants and denies of every kind, of which none allows him the key.
func outsider(t testing.TB) *client.Client {
	c := transporttest.Start(t)
	admin, eve := c.Client(nil), c.Issue(fsm.RoleUser, "eve", time.Hour, 0)
	_, err := admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: forbidden, Algorithm: "ed25519", Labels: []*vaultpb.Label{{Name: "users", Value: "ada,bob"}}})
	if err == nil {
		_, err = admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
			{Who: "eve", Actions: []string{"administrator"}, Path: "shop"}, {Who: "eve", Actions: []string{"user"}, Path: "class:low"},
			{Who: "eve", Actions: []string{"mac"}, Path: "class:standard", Deny: true}, {Who: "eve", Actions: []string{"user"}, Path: "pay", From: []string{"10.0.0.0/8"}},
		}})
	}
	if err != nil {
		t.Fatal(err)
	}
	return c.Client(func(cfg *client.Config) { cfg.Certificate = eve })
}

// TestAbsentAndForbiddenLookAlike: every method that names a key, those to come included, with good arguments and with none.
func TestAbsentAndForbiddenLookAlike(t *testing.T) {
	eve, tried := outsider(t), 0
	eachMethod(func(m protoreflect.MethodDescriptor) {
		for _, field := range []protoreflect.Name{"name", "key", "path"} {
			f := m.Input().Fields().ByName(field)
			if f == nil || f.Kind() != protoreflect.StringKind {
				continue
			}
			for _, in := range []proto.Message{plausible(m.Input()), dynamicpb.NewMessage(m.Input())} {
				if action := m.Input().Fields().ByName("action"); action != nil && action.Kind() == protoreflect.StringKind {
					in.ProtoReflect().Set(action, protoreflect.ValueOfString("sign"))
				}
				answer := func(name string) string {
					in.ProtoReflect().Set(f, protoreflect.ValueOfString(name))
					out := dynamicpb.NewMessage(m.Output())
					err := eve.Invoke(t.Context(), "/"+string(m.Parent().FullName())+"/"+string(m.Name()), in, out, grpc.StaticMethod())
					return strings.ReplaceAll(fmt.Sprint(kind.Of(err), err, kind.Metadata(err)[kind.MetaTry], out), name, "KEY")
				}
				if tried++; answer(forbidden) != answer(absent) {
					t.Errorf("%s: %s\nand of no key: %s", m.Name(), answer(forbidden), answer(absent))
				}
			}
		}
	})
	if tried < 60 {
		t.Errorf("only %d calls were made", tried)
	}
	t.Logf("tried %d calls with each, and compared code, text and advice", tried)
}

// BenchmarkAbsentAndForbidden times both in turn, over a connection, and reports the ratio of their medians.
func BenchmarkAbsentAndForbidden(b *testing.B) {
	eve := outsider(b)
	for method, call := range map[string]func(string) (any, error){
		"sign": func(name string) (any, error) {
			return eve.Sign(b.Context(), &vaultpb.SignRequest{Name: name, Data: []byte("m")})
		},
		"get": func(name string) (any, error) { return eve.GetKey(b.Context(), &vaultpb.GetKeyRequest{Name: name}) },
		"suspend": func(name string) (any, error) {
			return eve.ChangeKey(b.Context(), &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: "r"})
		},
	} {
		b.Run(method, func(b *testing.B) {
			took, order := map[string][]time.Duration{}, []string{absent, forbidden}
			for b.Loop() {
				slices.Reverse(order)
				for _, name := range order {
					began := time.Now()
					_, err := call(name)
					if took[name] = append(took[name], time.Since(began)); kind.Of(err) != kind.Denied {
						b.Fatal(err)
					}
				}
			}
			median := func(name string) float64 { slices.Sort(took[name]); return float64(took[name][len(took[name])/2]) }
			b.ReportMetric(median(absent)/median(forbidden), "absent/forbidden")
		})
	}
}
