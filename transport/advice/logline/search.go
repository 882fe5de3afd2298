package logline

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// searchPage is the largest page that a node gives. Few events match, so a search reads this many even if it needs only one.
const searchPage = 1000

// IsAbout reports whether the event affects an identity or a @group. As for actors, a name alone matches in any role and authority.
func (l Line) IsAbout(name string) bool {
	wanted := fsm.ShortName(name)
	return slices.ContainsFunc(l.about, func(who fsm.Who) bool {
		prefix, _, _ := strings.Cut(string(who), "/")
		return who.Alike(wanted) || (!who.IsGroup() && who.Alike(fsm.Who(prefix+"/"+name)))
	})
}

// noteGroups notes the groups that an event names without their @.
func (l *Line) noteGroups() {
	switch e := l.event; e.Action {
	case "approval.require":
		l.noteApprovers(e.From, e.To)
	case "passkey.add":
		l.each("@", "groups")
	case "authority.trust":
		l.each("@"+l.name+"/", "groups")
	case "token.login":
		provider, _, _ := strings.Cut(l.fields.Get("name"), "/")
		l.each("@"+provider+"/", "groups")
	default:
		l.noteApprovers(l.fields.Find("approvals").Items...)
	}
}

// noteApprovers reads rules of the form OPERATION:QUORUM[:GROUP+GROUP][:passkeys=N].
func (l *Line) noteApprovers(rules ...string) {
	for _, rule := range rules {
		rule, _, _ = strings.Cut(rule, ":passkeys=")
		if parts := strings.SplitN(rule, ":", 3); len(parts) == 3 {
			for group := range strings.SplitSeq(parts[2], "+") {
				l.who("@" + group)
			}
		}
	}
}

// Search returns one page of a query, with only the events about an identity, or with all if the name is empty. Like a node's page,
// it may be empty without being the last. The query must have a page size.
func Search(
	about string, q *vaultpb.ListEventsRequest, list func(*vaultpb.ListEventsRequest) (*vaultpb.EventList, error),
) (*vaultpb.EventList, error) {
	if about == "" {
		return list(q)
	}
	wide := proto.CloneOf(q)
	wide.PageSize = searchPage
	for {
		page, err := list(wide)
		if err != nil {
			return nil, err
		}
		found := slices.DeleteFunc(slices.Clone(page.GetItems()), func(e *vaultpb.Event) bool {
			event := fsm.Event{
				Action: fsm.Action(e.GetAction()), Subject: e.GetSubject(), From: e.GetFrom(), To: e.GetTo(), Detail: e.GetDetail(),
			}
			return !Describe(event, ExactAction).IsAbout(about)
		})
		if len(found) <= int(q.GetPageSize()) {
			page.Items = found
			return page, nil
		}
		// Ask for a page that ends before the first surplus match, so that the node's token leads to that match.
		wide.PageSize = int32(slices.Index(page.GetItems(), found[q.GetPageSize()]))
	}
}
