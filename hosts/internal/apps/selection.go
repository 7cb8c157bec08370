package apps

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"nekoq/hosts/internal/table"
)

// selection is a sequence of members. It is lazy, so that a decision copies only the hosts that it acts on.
type selection = iter.Seq[*member]

// all is the selection of all members.
func (p *progress) all(yield func(*member) bool) { slices.Values(p.members)(yield) }

func filter(s selection, keep func(*member) bool) selection {
	return func(yield func(*member) bool) {
		s(func(m *member) bool { return !keep(m) || yield(m) })
	}
}

// first returns up to n members of the selections, in order.
func first(n int, selections ...selection) selection {
	return func(yield func(*member) bool) {
		more, left := n > 0, n
		for i := 0; more && i < len(selections); i++ {
			selections[i](func(m *member) bool {
				left--
				more = yield(m) && left > 0
				return more
			})
		}
	}
}

// evaluate stores a small selection that is read several times.
func evaluate(s selection) selection { return slices.Values(slices.Collect(s)) }

func count(s selection) (n int) {
	for range s {
		n++
	}
	return n
}

func exists(s selection) bool { return count(first(1, s)) > 0 }

func ids(s selection) (out []table.HostID) {
	for m := range s {
		out = append(out, m.HostID)
	}
	return out
}

// names lists the first few hosts for a message.
func names(s selection) string {
	const shown = 5
	var list []string
	for m := range first(shown, s) {
		list = append(list, m.Name)
	}
	if more := count(s) - shown; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(list, ", "), more)
	}
	return strings.Join(list, ", ")
}
