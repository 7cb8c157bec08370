package config

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"nekoq/internal/wake"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/referrers"
	"nekoq/warehouse/config/internal/table"
)

// itemName is a group and a key. Which item it means depends on the reader's area.
type itemName struct{ group, key string }

func nameOf(a api.Address) itemName { return itemName{a.Group, a.Key} }

func (n itemName) in(area string) api.Address {
	return api.Address{Area: area, Group: n.group, Key: n.key}
}

func (n itemName) bucket() table.Bucket { return table.BucketOf(n.group, n.key) }

func (n itemName) target() referrers.Target { return referrers.Target{Group: n.group, Key: n.key} }

func sortedNames(set map[itemName]bool) []itemName {
	return slices.SortedFunc(maps.Keys(set), func(a, b itemName) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.key, b.key))
	})
}

// references are those of one content.
type references struct {
	names   []itemName
	areas   []string      // those that they name
	targets []api.Address // each name with its area, which is empty for that of the reader

	undecrypted bool // the content is a secret that cannot be decrypted
}

func parseReferences(c *api.Content, b []byte) (refs references) {
	seen := map[itemName]bool{}
	areas := map[string]bool{}
	targets := map[api.Address]bool{}
	for ref, ok := nextReference(c, b, 0); ok; ref, ok = nextReference(c, b, ref.End) {
		if ref.Escaped {
			continue
		}
		if ref.Area != "" && !areas[ref.Area] {
			areas[ref.Area] = true
			refs.areas = append(refs.areas, ref.Area)
		}
		if name := (itemName{ref.Group, ref.Key}); !seen[name] {
			seen[name] = true
			refs.names = append(refs.names, name)
		}
		if target := (api.Address{Area: ref.Area, Group: ref.Group, Key: ref.Key}); !targets[target] {
			targets[target] = true
			refs.targets = append(refs.targets, target)
		}
	}
	return refs
}

// maxCachedReferenceBytes limits a referenceCache, which starts over when it is full.
const maxCachedReferenceBytes = 32 << 20

// referenceCache remembers the references of contents.
type referenceCache struct {
	mu        sync.Mutex
	byContent map[api.Content]references
	bytes     int
}

func (c *referenceCache) get(content api.Content) (references, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	refs, ok := c.byContent[content]
	return refs, ok
}

func (c *referenceCache) put(content api.Content, refs references) {
	const entryOverhead, nameOverhead = 128, 40
	size := entryOverhead
	for _, name := range refs.names {
		size += nameOverhead + len(name.group) + len(name.key)
	}
	for _, area := range refs.areas {
		size += nameOverhead + len(area)
	}
	for _, target := range refs.targets {
		size += 2*nameOverhead + len(target.Path())
	}
	if size > maxCachedReferenceBytes {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byContent == nil || c.bytes+size > maxCachedReferenceBytes {
		c.byContent = map[api.Content]references{}
		c.bytes = 0
	}
	c.byContent[content] = refs
	c.bytes += size
}

// referencesIn returns the references of a stored content. A secret that cannot be decrypted has none, because no
// client gets it.
func (d *dependantsChecker) referencesIn(r state.Reader, a api.Address, content *api.Content, key []byte) references {
	if !content.Refs {
		return references{}
	}
	if refs, cached := d.references.get(*content); cached {
		return refs
	}

	stored, _ := table.Content(r, key)
	plain, err := decryptContent(d.service.keys, a, content, stored)
	if err != nil {
		return references{undecrypted: true}
	}
	refs := parseReferences(content, plain)
	d.references.put(*content, refs)
	return refs
}

// referrersIn returns a view's index of references.
func (d *dependantsChecker) referrersIn(v *state.View) *referrers.Index {
	cache := &d.referrers
	if v.IsDraft() { // its items have their own chain of epochs, so the next publish would have to index everything again
		cache = &referrers.Cache{}
	}

	return cache.Get(indexOf(v), func(row *table.Row) (targets []referrers.Target, complete bool) {
		for content, key := range row.CurrentContents {
			refs := d.referencesIn(v, row.Address, content, key)
			if refs.undecrypted {
				return nil, false
			}
			for _, name := range refs.names {
				targets = append(targets, name.target())
			}
			for _, area := range refs.areas {
				targets = append(targets, referrers.Target{Area: area})
			}
		}
		return targets, true
	})
}

// indexReferences keeps the index of references up to date. Otherwise the first publish after a start or a large
// import would have to wait for that.
func (d *dependantsChecker) indexReferences(ctx context.Context) {
	for {
		changed := d.service.notifier.Next()
		if v, err := d.service.view(ctx, true /* stale */); err == nil {
			d.referrersIn(v)
			v.Release()
		}
		if !wake.Wait(ctx, changed) {
			return
		}
	}
}
