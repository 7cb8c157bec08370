package apps

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"nekoq/hosts/internal/table"
)

// class holds the members that have the same traits. It is never empty.
type class struct {
	traits member
	byName btree.Map[string, *member]
	byWait *btree.BTreeG[*member] // the awaited ones, longest wait first
}

// traits returns what a filter can see of a member: its flags, and which errors it has.
func (m *member) traits() member {
	t := *m
	t.HostID = table.HostID{}
	t.step = 0
	t.deadline = time.Time{}
	t.awaitedSince = time.Time{}
	for _, text := range []*string{&t.stageError, &t.stepError, &t.crashLoop} {
		if *text != "" {
			*text = "error"
		}
	}
	return t
}

// add stores a member, which must not be modified until it is removed.
func (p *progress) add(m *member) {
	if p.members == nil {
		p.members = map[string]*member{}
		p.classes = map[member]*class{}
	}
	c := p.classes[m.traits()]
	if c == nil {
		c = &class{traits: m.traits(), byWait: btree.NewBTreeG((*member).awaitedBefore)}
		p.classes[c.traits] = c
	}

	p.members[m.Name] = m
	c.byName.Set(m.Name, m)
	if m.awaited {
		c.byWait.Set(m)
	}
}

func (p *progress) remove(m *member) {
	c := p.classes[m.traits()]
	delete(p.members, m.Name)
	c.byName.Delete(m.Name)
	c.byWait.Delete(m)
	if c.byName.Len() == 0 {
		delete(p.classes, c.traits)
	}
}

// selection is a set of members. It consists of whole classes, so filtering and counting read no member.
// It is valid until a member changes.
type selection []*class

func (p *progress) all() selection { return slices.Collect(maps.Values(p.classes)) }

// filter selects members by their traits.
func filter(s selection, keep func(traits *member) bool) selection {
	return slices.DeleteFunc(slices.Clone(s), func(c *class) bool { return !keep(&c.traits) })
}

func exists(s selection) bool { return len(s) > 0 }

func count(s selection) (n int) {
	for _, c := range s {
		n += c.byName.Len()
	}
	return n
}

// first returns up to n members in the order of their names.
func first(n int, s selection) (members []*member) {
	if n <= 0 {
		return nil
	}
	for _, c := range s {
		end := len(members) + n
		c.byName.Scan(func(_ string, m *member) bool {
			members = append(members, m)
			return len(members) < end
		})
	}
	slices.SortFunc(members, func(a, b *member) int { return strings.Compare(a.Name, b.Name) })
	return members[:min(n, len(members))]
}

func sorted(s selection) []*member { return first(count(s), s) }

func ids(members []*member) (out []table.HostID) {
	for _, m := range members {
		out = append(out, m.HostID)
	}
	return out
}

// names lists the first few hosts of s and others for a message.
func names(s selection, others ...*member) string {
	const shown = 5
	total := count(s) + len(others)
	var list []string
	for _, m := range append(first(shown, s), others...)[:min(shown, total)] {
		list = append(list, m.Name)
	}
	if total > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(list, ", "), total-shown)
	}
	return strings.Join(list, ", ")
}
