package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
)

// Paging are the flags of a list. Without any, the whole list is printed, in both formats: a script that forgot to page must
// not take the first page for everything.
type Paging struct {
	size  int32
	token string
	limit int
	None  string // what is said of a list with nothing in it
}

func (p *Paging) Flags(cmd *cobra.Command) {
	cmd.Flags().Int32Var(&p.size, "page-size", 0, "print one page of at most this many items (1 to 1000)")
	cmd.Flags().StringVar(&p.token, "page-token", "", "print the next page, given the next_page_token of the previous one")
	cmd.Flags().IntVar(&p.limit, "limit", 0, "print at most this many items across all pages")
}

func (p *Paging) check() error {
	if p.size < 0 || p.size > MaxPage || p.limit < 0 {
		return BadArgument("--page-size must be 1 to 1000 and --limit positive", "")
	}
	return nil
}

// onePage reports whether the user pages by hand.
func (p *Paging) onePage() bool { return p.size > 0 || p.token != "" }

// next is the size of the next page after got items. It never asks for more than may be printed, so that the token that comes
// with the last page continues exactly behind the last item.
func (p *Paging) next(got int) int32 {
	size := p.size
	if size == 0 {
		size = MaxPage
	}
	if p.limit > 0 {
		size = min(size, int32(min(p.limit-got, MaxPage)))
	}
	return size
}

// PrintList prints a list as the flags say: a table page by page as they come, JSON as one object, with all items in the place of the last page's.
func PrintList[P any, Q client.Query[P], R client.List](cmd *cobra.Command, e *Env, p *Paging, ask func(context.Context, Q, ...grpc.CallOption) (R, error), query Q, of Layout) error {
	if err := p.check(); err != nil {
		return err
	}
	return e.paged(func() error { return printPages(cmd, e, p, ask, query, of) })
}

func printPages[P any, Q client.Query[P], R client.List](cmd *cobra.Command, e *Env, p *Paging, ask func(context.Context, Q, ...grpc.CallOption) (R, error), query Q, of Layout) error {
	list := newListing(e, of)
	var last Object
	err := eachPage(cmd, e, p, ask, query, func(reply R) (int, error) {
		message := any(reply).(proto.Message).ProtoReflect() // any: a type parameter allows no assertion
		last = Message(message)
		if total := message.Descriptor().Fields().ByName("total"); total != nil && total.HasPresence() && !message.Has(total) {
			last = last.Without("total") // the node did not count, so 0 would be wrong
		}
		page, _ := last.Get("items").([]any)
		return len(page), list.add(page)
	})
	if err != nil {
		return err
	}
	if last.Get("archived") == nil { // only a list that begins at the log's floor speaks of it
		last = last.Without("archived")
	}
	return list.end(last.Without("items", "index"))
}

func (e *Env) sayMore(token string) {
	if token != "" {
		e.Say("there is more: %s", suggest.Command("--page-token %s", token))
	}
}

// eachPage asks for the pages that the flags select. Show prints a page, and returns the number of its items.
func eachPage[P any, Q client.Query[P], R client.List](
	cmd *cobra.Command, e *Env, p *Paging, ask func(context.Context, Q, ...grpc.CallOption) (R, error), query Q, show func(R) (int, error),
) error {
	got := 0
	next := func(q Q, token string) {
		fields := q.ProtoReflect().Descriptor().Fields()
		q.ProtoReflect().Set(fields.ByName("page_size"), protoreflect.ValueOfInt32(p.next(got)))
		q.ProtoReflect().Set(fields.ByName("page_token"), protoreflect.ValueOfString(token))
	}
	next(query, p.token)
	for reply, err := range client.Pages(cmd.Context(), ask, query, next) {
		if err != nil {
			return err
		}
		n, err := show(reply)
		if err != nil {
			return err
		}
		if got += n; p.onePage() || p.limit > 0 && got >= p.limit {
			break
		}
	}
	if got == 0 && p.None != "" {
		e.Say("%s", p.None)
	}
	return nil
}

// listing prints a list that comes in pages, in one format.
type listing interface {
	add(page []any) error
	end(rest Object) error // rest: the members that follow the items; at least next_page_token
}

func newListing(e *Env, of Layout) listing {
	switch {
	case !e.Structured():
		return tableListing{e, e.Look().Table(of)}
	case e.Flags.Field != "":
		return &wholeListing{e, []any{}}
	case e.Flags.Output == formatJSON:
		return &jsonListing{e: e}
	}
	return &yamlListing{e: e}
}

// tableListing prints rows as they come.
type tableListing struct {
	e     *Env
	table *Table
}

func (l tableListing) add(page []any) error { return l.e.WriteText(l.table.Add(objects(page))) }

func (l tableListing) end(rest Object) error {
	token, _ := rest.Get("next_page_token").(string)
	l.e.sayMore(token)
	return nil
}

// wholeListing keeps all items, because --field may ask for any of them.
type wholeListing struct {
	e     *Env
	items []any
}

func (l *wholeListing) add(page []any) error {
	l.items = append(l.items, page...)
	return nil
}

func (l *wholeListing) end(rest Object) error { return l.e.Print(withItems(l.items, rest)) }

func withItems(items []any, rest Object) Object { return append(Object{{"items", items}}, rest...) }

// jsonListing writes {"items":[…],…} page by page: millions of uses do not fit into memory. After an error the document stays open, so that no program
// takes a part for the whole.
type jsonListing struct {
	e     *Env
	begun bool
}

const jsonItems = `{"items":[`

func (l *jsonListing) add(page []any) error {
	if len(page) == 0 {
		return nil
	}
	text, err := Encode(withItems(page, nil))
	if err != nil {
		return err
	}
	open := strings.TrimSuffix(string(text), "]}")
	if l.begun {
		open = "," + strings.TrimPrefix(open, jsonItems)
	}
	l.begun = true
	return l.e.WriteText(open)
}

func (l *jsonListing) end(rest Object) error {
	if !l.begun {
		return l.e.Print(withItems([]any{}, rest))
	}
	text, err := Encode(withItems([]any{}, rest))
	if err != nil {
		return err
	}
	return l.e.WriteText(strings.TrimPrefix(string(text), jsonItems) + "\n")
}

// yamlListing prints nothing before the end, because a part of a YAML list reads like a whole one. It keeps the items as text, which is smaller than their tree.
type yamlListing struct {
	e     *Env
	items strings.Builder
}

const yamlItems = "items:\n"

func (l *yamlListing) add(page []any) error {
	if len(page) == 0 {
		return nil
	}
	text, err := EncodeYAML(withItems(page, nil))
	l.items.WriteString(strings.TrimPrefix(string(text), yamlItems))
	return err
}

func (l *yamlListing) end(rest Object) error {
	if l.items.Len() == 0 {
		return l.e.Print(withItems([]any{}, rest))
	}
	text, err := EncodeYAML(rest)
	if err != nil {
		return err
	}
	return l.e.WriteText(yamlItems + l.items.String() + string(text))
}
