package console_test

import (
	"encoding/csv"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestFoldersAreFoundWithoutReadingTheirKeys(t *testing.T) {
	c := transporttest.Start(t, "n1")
	fill(c, 25)
	names, want := []string{"big", "big-x/k", "big/zzz/k", "big0/k"}, []string{"big-x/", "big/", "big0/"}
	for i := range 300 {
		names = append(names, fmt.Sprint("big/a/", i))
	}
	for i := range 25 {
		want = append(want, filled(i).Folder()+"/")
	}
	for _, name := range names {
		c.Propose(fsm.CreateKey{
			ID: fsm.KeyID(uuid.NewString()), Name: fsm.KeyName(name), Algorithm: "aes-256-gcm", Class: fsm.ClassStandard,
			Material: fsm.Material{Generation: 1, Blob: make([]byte, 40), MAC: make([]byte, 32)},
		})
	}
	v, node, _ := locally(t, c, c.AdminCertificate)
	read := 0
	node.lie = func(reply any) {
		if r, is := reply.(*vaultpb.ListKeysReply); is {
			read += len(r.GetItems())
		}
	}
	first := v.get("keys").body
	if read > 150 {
		t.Errorf("one page has read %d keys", read)
	}
	var got []string
	for _, m := range regexp.MustCompile(`class="folder"[^>]*>([^<]*)`).FindAllStringSubmatch(first+v.follow("More folders").body, -1) {
		got = append(got, m[1])
	}
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), got); diff != "" {
		t.Error(diff)
	}
	v.get("keys").follow("big/").says("a/ zzz/", "!big0/k").follow("zzz/").says("1 key.")
	kim := c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	allow(t, c, &vaultpb.Grant{Who: "kim", Actions: []string{"encrypt"}, Path: "team-7"})
	loggedIn(t, c, kim).get("keys").says("Folders team-7/", "!big")
}

func TestOldVersionsAreListedOnAllPages(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "new", "hmac-sha256")
	var want []string
	for _, name := range []string{"a", "b", "c", "used"} {
		create(t, admin, name, "hmac-sha256")
		must(admin.Mac(t.Context(), &vaultpb.MacRequest{Name: name, Data: []byte("m")}))
		for range 17 {
			want = append(want, must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: name})).GetKey().GetName())
		}
	}
	v := loggedIn(t, c, c.AdminCertificate).get("keys").follow("Old versions").says("51 old versions so far")
	if diff := cmp.Diff(want, v.collect("keys?old=on", keyRow)); diff != "" {
		t.Error(diff)
	}
	v.get("keys?old=on&q=USE").
		says("17 old versions.", "administrator/ada Deactivate version 1…", "2 verifies only unless named none since")
}

// column reads one column of the CSV file that was downloaded last.
func (v *visitor) column(name string) (cells []string) {
	v.Helper()
	rows, err := csv.NewReader(strings.NewReader(v.body)).ReadAll()
	if err != nil || !strings.HasPrefix(v.last.Header.Get("Content-Disposition"), "attachment") {
		v.Fatalf("no CSV file: %v\n%s", err, v.body)
	}
	for _, row := range rows[1:] {
		cells = append(cells, row[slices.Index(rows[0], name)])
	}
	return cells
}

func TestDownloadsFollowTheFilterAndStayText(t *testing.T) {
	const formula = `=HYPERLINK("x", "y")`
	c := transporttest.Start(t, "n1")
	fill(c, 3)
	c.Propose(fsm.UpdateKey{Name: filled(1), Description: new(formula)})
	c.Propose(fsm.ChangeKey{Name: filled(1), Action: fsm.ActionSuspend, Reason: formula})
	v, node, _ := locally(t, c, c.AdminCertificate)
	node.lie = func(reply any) {
		switch r := reply.(type) {
		case *vaultpb.ListUsesReply:
			r.Items, r.Unanswered = []*vaultpb.Use{{Reason: formula}}, []*vaultpb.UnansweredNode{{Node: "n2"}}
		case *vaultpb.ListKeysReply:
			if len(r.GetItems()) > 1 {
				r.Items, r.NextPageToken = r.GetItems()[:1], "after:"+r.GetItems()[0].GetName()
			}
		}
	}
	for page, column := range map[string]string{
		"keys.csv?state=suspended": "description", "log.csv?action=key.suspend": "reason", "usage.csv": "reason",
	} {
		if got := v.get(page).column(column); !slices.Equal(got, []string{"'" + formula}) {
			t.Errorf("%s: %q", page, got)
		}
		if name := v.last.Header.Get("Content-Disposition"); strings.Contains(name, "incomplete") != (page == "usage.csv") {
			t.Errorf("%s: %s", page, name)
		}
	}
	v.get("keys?folder=team-2").follow("Download CSV").says("team-2/", "!team-1/")
	if got := v.get("keys.csv").column("name"); len(got) != 3 {
		t.Errorf("three pages have %q", got)
	}
	c.Propose(fsm.UpdateKey{Name: filled(1), Description: new("Zoë")})
	if v.get("keys.csv").says("Zoë"); !strings.HasPrefix(v.body, "\uFEFFname,") {
		t.Errorf("a file that is not ASCII begins with %.8q", v.body)
	}
	node.lie = func(reply any) {
		if r, is := reply.(*vaultpb.ListKeysReply); is {
			r.NextPageToken = "broken"
		}
	}
	v.get("keys.csv").says("page token", "!team-1")
	kim := loggedIn(t, c, c.Issue(fsm.RoleUser, "kim", time.Hour, 0))
	kim.get("keys.csv").says("name,id", "!team-1").get("log.csv").says("This page is for").get("usage.csv").says("This page is for")
}
