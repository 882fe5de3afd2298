package autobackup

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/internal/testgate"
)

// bucket is enough of S3 to store, list and fetch small objects.
type bucket struct {
	mu      sync.Mutex
	objects map[string][]byte
}

// ServeHTTP ignores errors of the connection, which the client reports.
func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, key, _ := strings.Cut(r.URL.Path[1:], "/")
	switch {
	case r.Method == http.MethodPut:
		b.objects[key], _ = io.ReadAll(r.Body)
	case key != "":
		w.Header().Set("Content-Length", strconv.Itoa(len(b.objects[key])))
		_, _ = w.Write(b.objects[key])
	default:
		list := ""
		for key, object := range b.objects {
			list += fmt.Sprintf("<Contents><Key>%s</Key><Size>%d</Size><ETag>1</ETag>"+
				"<LastModified>2020-01-01T00:00:00Z</LastModified></Contents>", key, len(object))
		}
		_, _ = fmt.Fprintf(w, "<ListBucketResult>%s</ListBucketResult>", list)
	}
}

// TestBackupsToS3 runs the manual's commands with the real AWS CLI.
func TestBackupsToS3(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	testgate.NeedProgram(t, "aws")
	store := httptest.NewServer(&bucket{objects: map[string][]byte{}})
	defer store.Close()
	endpoint := "--endpoint-url=" + store.URL
	dir := t.TempDir()
	before := environment
	t.Cleanup(func() { environment = before })
	environment = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_DEFAULT_REGION=eu-central-1",
	}
	page := manualtest.Open(t, "backup.md#backup-s3")
	var settings struct{ Backup config.Backup }
	if err := yaml.Unmarshal([]byte(page.Take("yaml")), &settings); err != nil {
		t.Fatal(err)
	}
	settings.Backup.Command = append(settings.Backup.Command, endpoint)
	r := newRig(t, settings.Backup)
	r.after(0)
	r.mount("first")
	r.look()
	r.mount("second")
	changed := r.from.State().Applied()
	r.look() // this increment replaces the first
	if trouble := r.Status().Error; trouble != "" {
		t.Fatal(trouble)
	}
	args := append(manualtest.Split(page.Line()), endpoint)
	fetch := func() {
		aws := exec.CommandContext(t.Context(), "aws", args...)
		aws.Env, aws.Dir = environment, dir
		if out, err := aws.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	fetch()
	path := filepath.Join(dir, "collected", "n1", r.last.Name)
	// An earlier fetch has left an older increment of the same size.
	fetched, err := os.ReadFile(Increment(path))
	earlier := time.Date(2019, 1, 1, 0, 0, 0, 0, time.UTC)
	err = errors.Join(err, os.WriteFile(Increment(path), make([]byte, len(fetched)), 0o600), os.Chtimes(Increment(path), earlier, earlier))
	if err != nil {
		t.Fatal(err)
	}
	fetch()
	increment := manifest(t, Increment(path))
	if err := increment.Continues(manifest(t, path)); err != nil || increment.Index < changed {
		t.Errorf("the increment ends at %d, and the last change is at %d: %v", increment.Index, changed, err)
	}
}
