package objectfile_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/commands/integrations/objectfile"
	"github.com/conclave-vault/conclave/fsm"
)

const valid = `{"id":"7","type":"symmetric-key","state":"active","secret":"5ec2e75ec2e75ec2e75ec2e75ec2e75e","attributes":[
{"name":"Name","value":"a"},{"name":"x-n","type":2,"value":"00000005"},{"name":"Name","value":"b"}]}`

func check(file string) error {
	all, err := objectfile.Parse([]byte(file))
	for _, o := range all {
		if _, err := o.Request("f"); err != nil {
			return err
		}
	}
	return err
}

func TestAnObjectBecomesARequest(t *testing.T) {
	all, err := objectfile.Parse([]byte("\ufeff" + valid + "\r\n"))
	if err != nil || len(all) != 1 {
		t.Fatal(len(all), err)
	}
	r, err := all[0].Request("kmip/db")
	if err != nil {
		t.Fatal(err)
	}
	second, custom := r.GetAttributes()[2], r.GetAttributes()[1]
	if r.GetKey() != "kmip/db/7" || r.GetContent().GetBits() != 128 || second.GetIndex() != 1 ||
		string(custom.GetValue()) != "\x00\x00\x00\x05" {
		t.Error(r)
	}
}

func TestFaultsAreNamedWithoutTheSecret(t *testing.T) {
	for _, c := range []struct {
		old, new, says string
		unsupported    bool
	}{
		{`"7"`, `7`, "id must be a text", false},
		{`"7"`, `""`, "has no id", false},
		{`"7"`, `"a/b"`, "its identifier", true},
		{`"id"`, `"uid"`, "unknown field", false},
		{`"5ec2`, `"zec2`, "hexadecimal", false},
		{`"5ec2`, `5ec2`, "not valid JSON", false},
		{`"active"`, `"destroyed"`, "state must be", false},
		{`symmetric-key`, `PrivateKey`, "PrivateKey", true},
		{`"state"`, `"format":3,"state"`, "format 3", true},
		{`"state"`, `"initial_date":"yesterday","state"`, "initial_date", false},
		{`"state"`, `"bits":256,"state"`, "256 bits with a secret of 128", true},
		{`"state"`, `"deactivation_date":"2020-01-01T00:00:00Z","state"`, "contradict", false},
		{`"Name"`, `"State"`, `"State"`, true},
		{`00000005`, `05`, "TTLV value", false},
		{`"b"`, `"` + strings.Repeat("b", fsm.MaxAttributesBytes) + `"`, "bytes of them", true},
		{`]}`, `]}` + valid, "twice", false},
		{`]}`, ``, "cut off", false},
	} {
		err := check(strings.Replace(valid, c.old, c.new, 1))
		if err == nil || !strings.Contains(err.Error(), c.says) || strings.Contains(err.Error(), "c2e7") ||
			errors.Is(err, objectfile.ErrUnsupported) != c.unsupported {
			t.Errorf("with %.40s: %v", c.new, err)
		}
	}
}

func FuzzRequestsStayInTheirFolder(f *testing.F) {
	f.Add([]byte(valid))
	f.Fuzz(func(t *testing.T, file []byte) {
		all, _ := objectfile.Parse(file)
		for _, o := range all {
			if r, err := o.Request("f"); err == nil && (fsm.KeyName(r.GetKey()).Folder() != "f" || len(r.GetSecret()) == 0) {
				t.Error(r)
			}
		}
	})
}
