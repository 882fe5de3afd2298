package console

import (
	"bytes"
	"cmp"
	"fmt"
	"time"
	"unicode"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/advice/sheet"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// A file is finished before its first byte is sent, so that a failure cannot pass for a short list. These bound the memory for that.
const maxDownload, maxDownloads = 32 << 20, 2

const downloadPage = 1000

// sheetPage is a page of a download.
type sheetPage[T any] struct {
	rows       []T
	next       string
	incomplete bool // rows are missing, because they are archived or their node did not answer
}

// download sends all pages of a list as CSV. Command writes such a list without a bound.
func download[T any](v *visit, name, command string, columns []sheet.Column[T], read func(token string) (sheetPage[T], error)) error {
	try := map[string]string{kind.MetaTry: command}
	select {
	case v.downloads <- struct{}{}:
		defer func() { <-v.downloads }()
	default:
		return kind.New(kind.Limit, "other downloads are running: try again in a minute", try)
	}
	var file bytes.Buffer
	w, suffix := sheet.NewWriter(columns), ""
	for token := ""; ; {
		page, err := read(token)
		if file.Len() > maxDownload || token != "" && v.ctx().Err() != nil {
			return kind.New(kind.InvalidArgument, "this list is too long for a download: narrow the filter, or use the command line", try)
		}
		if err := cmp.Or(err, w.Write(&file, page.rows)); err != nil {
			return err
		}
		if page.incomplete {
			suffix = "-incomplete"
		}
		if token = page.next; token == "" {
			break
		}
	}
	var mark string
	if bytes.ContainsFunc(file.Bytes(), func(r rune) bool { return r > unicode.MaxASCII }) {
		mark = "\uFEFF" // without a byte order mark, Excel reads UTF-8 in the system's code page
	}
	today := plain.Day(time.Now())
	v.w.Header().Set("Content-Type", "text/csv; charset=utf-8")
	v.w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="conclave-%s-%s%s.csv"`, name, today, suffix))
	v.w.Header().Set("Content-Length", text(len(mark)+file.Len()))
	_, _ = fmt.Fprint(v.w, mark)
	_, _ = file.WriteTo(v.w) // the browser notices a short file by its length
	return nil
}

// downloadKeys lists by name, because any other order scans the catalog for each page.
func downloadKeys(v *visit) error {
	q := v.keyFilter().request()
	return download(v, "keys", "conclave report inventory --csv", sheet.Keys, func(token string) (sheetPage[*vaultpb.Key], error) {
		q.PageToken, q.PageSize = token, downloadPage
		page, err := v.ListKeys(v.ctx(), q)
		return sheetPage[*vaultpb.Key]{rows: page.GetItems(), next: page.GetNextPageToken()}, err
	})
}

func downloadLog(v *visit) error {
	filter := v.logFilter()
	q, err := filter.request()
	if err := cmp.Or(v.demand(string(fsm.ReadLog), logReaders), err); err != nil {
		return err
	}
	return download(v, "log", "conclave log list --csv", sheet.Events, func(token string) (sheetPage[*vaultpb.Event], error) {
		q.PageToken, q.PageSize, q.NewestFirst = token, downloadPage, false
		page, err := v.searchLog(filter.About, q)
		return sheetPage[*vaultpb.Event]{page.GetItems(), page.GetNextPageToken(), page.GetArchived() != nil}, err
	})
}

func downloadUsage(v *visit) error {
	q, _, err := v.usageFilter().request()
	_, refusal := v.demandUses(q.GetKey())
	if err := cmp.Or(refusal, err); err != nil {
		return err
	}
	return download(v, "usage", "conclave usage list --csv", sheet.Uses, func(token string) (sheetPage[*vaultpb.Use], error) {
		q.PageToken, q.PageSize = token, downloadPage
		page, err := v.ListUses(v.ctx(), q)
		return sheetPage[*vaultpb.Use]{page.GetItems(), page.GetNextPageToken(), len(page.GetUnanswered()) > 0}, err
	})
}
