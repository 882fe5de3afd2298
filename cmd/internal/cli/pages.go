package cli

import (
	"bytes"
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/transport/client"
)

// paging are the flags of a list. Without any, the whole list is printed, in both formats: a script that forgot to page must
// not take the first page for everything.
type paging struct {
	size  int32
	token string
	limit int
	none  string // what is said of a list with nothing in it
}

func (p *paging) flags(cmd *cobra.Command) {
	cmd.Flags().Int32Var(&p.size, "page-size", 0, "print one page of at most this many (1 to 1000)")
	cmd.Flags().StringVar(&p.token, "page-token", "", "print the page that follows: next_page_token of the page before")
	cmd.Flags().IntVar(&p.limit, "limit", 0, "print at most this many, over all pages")
}

func (p *paging) check() error {
	if p.size < 0 || p.size > maxPage || p.limit < 0 {
		return badArgument("--page-size must be 1 to 1000 and --limit positive", "")
	}
	return nil
}

// onePage reports whether the user pages by hand.
func (p *paging) onePage() bool { return p.size > 0 || p.token != "" }

// next is the size of the next page after got items. It never asks for more than may be printed, so that the token that comes
// with the last page continues exactly behind the last item.
func (p *paging) next(got int) int32 {
	size := p.size
	if size == 0 {
		size = maxPage
	}
	if p.limit > 0 {
		size = min(size, int32(min(p.limit-got, maxPage)))
	}
	return size
}

// printList prints a list as the flags say: a table page by page as they come, JSON as one object, with all items in the place of the last page's.
func printList[P any, Q client.Query[P], R client.List](cmd *cobra.Command, e *Env, p *paging, ask func(context.Context, Q, ...grpc.CallOption) (R, error), query Q, of layout) error {
	if err := p.check(); err != nil {
		return err
	}
	return e.paged(func() error { return printPages(cmd, e, p, ask, query, of) })
}

func printPages[P any, Q client.Query[P], R client.List](cmd *cobra.Command, e *Env, p *paging, ask func(context.Context, Q, ...grpc.CallOption) (R, error), query Q, of layout) error {
	items, t, got := []any{}, e.look().table(of), 0
	next := func(q Q, token string) {
		fields := q.ProtoReflect().Descriptor().Fields()
		q.ProtoReflect().Set(fields.ByName("page_size"), protoreflect.ValueOfInt32(p.next(got)))
		q.ProtoReflect().Set(fields.ByName("page_token"), protoreflect.ValueOfString(token))
	}
	next(query, p.token)
	var last object
	var list jsonList
	var asYAML []byte
	for reply, err := range client.Pages(cmd.Context(), ask, query, next) {
		if err != nil {
			return err
		}
		last = message(any(reply).(proto.Message).ProtoReflect())
		page, _ := last.get("items").([]any)
		got += len(page)
		switch {
		case !e.structured():
			err = e.write(t.add(objects(page)))
		case e.flags.output == formatJSON && e.flags.field == "":
			err = list.add(e, page)
		case e.flags.field == "" && len(page) > 0: // as text it takes a fiftieth of the memory
			var text []byte
			text, err = encodeYAML(object{{"items", page}})
			asYAML = append(asYAML, bytes.TrimPrefix(text, []byte("items:\n"))...)
		default:
			items = append(items, page...)
		}
		if err != nil {
			return err
		}
		if p.onePage() || p.limit > 0 && got >= p.limit {
			break
		}
	}
	if got == 0 && p.none != "" {
		e.say("%s", p.none)
	}
	if last.get("archived") == nil { // only a list that begins at the log's floor speaks of it
		last = last.without("archived")
	}
	if list.begun {
		return list.end(e, last.without("items", "index"))
	}
	if asYAML != nil {
		rest, err := encodeYAML(last.without("items", "index")) // a list has at least next_page_token
		if err != nil {
			return err
		}
		return e.write("items:\n" + string(asYAML) + string(rest))
	}
	if e.structured() {
		return e.Print(append(object{{"items", items}}, last.without("items", "index")...))
	}
	if token := last.get("next_page_token"); token != "" {
		e.say("there is more: --page-token %s", token)
	}
	return nil
}

// jsonList writes {"items":[…],…} page by page: millions of uses do not fit into memory. After an error the document stays open, so that no program
// takes a part for the whole.
type jsonList struct{ begun bool }

func (l *jsonList) add(e *Env, page []any) error {
	if len(page) == 0 {
		return nil
	}
	text, err := encode(object{{"items", page}})
	if err != nil {
		return err
	}
	if text = bytes.TrimSuffix(text, []byte("]}")); l.begun {
		text = append([]byte(","), bytes.TrimPrefix(text, []byte(`{"items":[`))...)
	}
	l.begun = true
	return e.write(string(text))
}

// end closes the list, and writes the members that follow it.
func (l *jsonList) end(e *Env, rest object) error {
	text, err := encode(append(object{{"items", []any{}}}, rest...))
	if err != nil {
		return err
	}
	return e.write(string(bytes.TrimPrefix(text, []byte(`{"items":[`))) + "\n")
}
