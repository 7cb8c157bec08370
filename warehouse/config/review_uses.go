package config

import (
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"

	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/referrers"
	"nekoq/warehouse/config/internal/table"
)

// maxUsedNames limits the distinct names that the items under review may refer to. Beyond it, every item needs review.
const maxUsedNames = referrers.MaxReferences

// use is the reason why an item outside of reviewSet.groups needs review.
type use struct {
	group    string // that requires review
	referrer api.Address
}

// uses holds the names that the items under review refer to, directly or through others. It is immutable.
type uses struct {
	seed     maphash.Seed
	byHash   map[uint64]*use // hashes take a fraction of the names' memory
	overflow *use            // where the search has reached maxUsedNames
}

// find returns nil unless a reference to the name was found.
func (u *uses) find(name itemName) *use { return u.byHash[maphash.Comparable(u.seed, name)] }

// of returns why an item needs review, or nil.
func (u *uses) of(a api.Address) *use {
	if found := u.find(nameOf(a)); found != nil {
		return found
	}
	return u.overflow
}

// useSearch finds the uses of one reviewSet.
type useSearch struct {
	uses
	set        *reviewSet
	onlyServed bool // drafts and scheduled releases do not count
	incomplete bool // a secret may not have been decrypted
}

func (s *useSearch) run() {
	for _, group := range slices.Sorted(maps.Keys(s.set.groups)) {
		indexOf(s.set.view).AscendIn("", group, "", func(_ string, row *table.Row) bool {
			s.follow(row, s.set.groups[group])
			return s.overflow == nil
		})
	}
}

func (s *useSearch) follow(row *table.Row, reviewed string) {
	contents := row.CurrentContents
	if s.onlyServed {
		contents = row.ServedContents
	}

	for content, key := range contents {
		if !content.Refs {
			continue
		}
		refs := s.set.service.dependants.referencesIn(s.set.view, row.Address, content, key)
		s.incomplete = s.incomplete || refs.undecrypted
		s.add(refs.names, &use{group: reviewed, referrer: row.Address})
	}
}

func (s *useSearch) add(names []itemName, reason *use) {
	for _, name := range names {
		if s.overflow == nil && len(s.byHash) == maxUsedNames {
			s.overflow = reason
		}
		if s.overflow != nil {
			return
		}
		if s.set.groups[name.group] != "" || s.find(name) != nil {
			continue
		}

		s.byHash[maphash.Comparable(s.seed, name)] = reason
		for target := range indexOf(s.set.view).Named(name.group, name.key) {
			s.follow(target, reason.group)
		}
	}
}

// maxCachedUses has room for the uses of all groups with and without drafts, and for those of the group that is listed.
const maxCachedUses = 3

// useCache keeps the uses until a reference or a group changes. It runs one search at a time, which bounds their memory.
type useCache struct {
	mu    sync.Mutex
	epoch *table.ReferenceEpoch
	found map[useKey]*uses
}

type useKey struct {
	reviewed   string
	onlyServed bool
}

func (c *useCache) get(set *reviewSet, onlyServed bool) *uses {
	c.mu.Lock()
	defer c.mu.Unlock()

	epoch := indexOf(set.view).ReferenceEpoch()
	key := useKey{strings.Join(set.reviewed, "/"), onlyServed}
	if cached := c.found[key]; cached != nil && c.epoch == epoch {
		return cached
	}
	if c.epoch != epoch || len(c.found) == maxCachedUses {
		c.epoch = epoch
		c.found = map[useKey]*uses{}
	}

	search := useSearch{uses: uses{seed: maphash.MakeSeed(), byHash: map[uint64]*use{}}, set: set, onlyServed: onlyServed}
	search.run()
	result := search.uses // a copy, which does not keep the view
	if !search.incomplete {
		c.found[key] = &result
	}
	return &result
}
