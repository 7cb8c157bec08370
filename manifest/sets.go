package manifest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"nekoq/internal/statetable"
	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/state"
)

// readRecord returns the stored record of an item, or an empty one.
func readRecord(v *state.View, id string) (*table.Item, error) {
	item, _, err := statetable.Read[table.Item](v, table.Items, []byte(id))
	item.ID = id
	if item.Sets == nil {
		item.Sets = map[string]string{}
	}
	return &item, err
}

// findRecords returns, by list, the records whose IDs have a prefix and that match.
func (d *draft) findRecords(prefix string, match func(*table.Item) bool) (map[string][]*table.Item, error) {
	view := d.View()
	defer view.Release()

	found := map[string][]*table.Item{}
	err := statetable.Scan(view, table.Items, []byte(prefix), nil, func(_ []byte, item table.Item) bool {
		if !strings.HasPrefix(item.ID, prefix) {
			return false
		}
		if match(&item) {
			list, _, _ := strings.Cut(item.ID, "/")
			found[list] = append(found[list], &item)
		}
		return true
	})
	return found, err
}

func isInSet(stored *table.Item, set string) bool {
	_, isMember := stored.Sets[set]
	return isMember
}

// member is the record of an item with its object.
type member struct {
	*table.Item
	kind   *kind
	name   string
	object *object // nil if it is gone, or hidden
	hidden bool    // it may exist, but the caller cannot see it
}

// membersOf finds the objects of records. It returns them in the order of their IDs.
func (d *draft) membersOf(records map[string][]*table.Item) (members []member, _ error) {
	for _, k := range kinds {
		ofKind, err := d.membersOfKind(k, records[k.list])
		if err != nil {
			return nil, err
		}
		members = append(members, ofKind...)
	}
	slices.SortFunc(members, func(a, b member) int { return strings.Compare(a.ID, b.ID) })
	return members, nil
}

func (d *draft) membersOfKind(k *kind, records []*table.Item) (members []member, _ error) {
	if len(records) == 0 {
		return nil, nil
	}
	current, err := d.read(k)
	if err != nil {
		return nil, err
	}

	for _, stored := range records {
		name := strings.TrimPrefix(stored.ID, k.list+"/")
		o := current.objects[name]
		members = append(members, member{Item: stored, kind: k, name: name, object: o, hidden: o == nil && current.incomplete != ""})
	}
	return members, nil
}

func (m *member) describe(set string) api.ManifestSetItem {
	item := api.ManifestSetItem{List: m.kind.list, Name: m.name, State: api.Listed}
	if m.object == nil {
		item.State = api.Missing
	} else if m.Memberships[set].Dropped {
		item.State = api.Dropped
	}
	return item
}

// describeSet returns a set with its items.
func (d *draft) describeSet(name string, items []api.ManifestSetItem) (api.ManifestSet, error) {
	view := d.View()
	defer view.Release()

	set := api.ManifestSet{Name: name, Items: items}
	last, exists, err := statetable.Read[table.Set](view, table.Sets, []byte(name))
	if exists {
		set.Source = last.Source
		set.User = last.User
		set.Applied = time.Unix(0, last.Time).UTC()
	}
	return set, err
}

func (s *Service) listSets(ctx context.Context, req *api.ListManifestSetsRequest) (*api.ManifestSetList, error) {
	if req.Name != "" && req.List == "" {
		return nil, errs.Invalid("list", "", "the list of the named item, such as queues")
	}
	prefix := ""
	if req.List != "" {
		if err := checkListName("list", req.List); err != nil {
			return nil, err
		}
		prefix = req.List + "/" + req.Name
	}

	out := &api.ManifestSetList{Sets: []api.ManifestSet{}}
	err := s.inReadersDraft(ctx, func(d *draft) error {
		items, err := d.itemsBySet(prefix, req)
		if err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(items)) {
			set, err := d.describeSet(name, items[name])
			if err != nil {
				return err
			}
			out.Sets = append(out.Sets, set)
		}
		return nil
	})
	return out, err
}

// setItemOverhead is about what an api.ManifestSetItem adds to its ID, as JSON.
const setItemOverhead = 40

// itemsBySet returns the items that a request selects, and that its caller may read.
func (d *draft) itemsBySet(prefix string, req *api.ListManifestSetsRequest) (map[string][]api.ManifestSetItem, error) {
	records, err := d.findRecords(prefix, func(stored *table.Item) bool {
		hasName := req.Name == "" || stored.ID == prefix
		hasSet := req.Set == "" || isInSet(stored, req.Set)
		return hasName && hasSet && len(stored.Sets) > 0
	})
	if err != nil {
		return nil, err
	}
	members, err := d.membersOf(records)
	if err != nil {
		return nil, err
	}

	items := map[string][]api.ManifestSetItem{}
	size := 0
	for _, m := range members {
		for set := range m.Sets {
			if !m.hidden && (req.Set == "" || set == req.Set) {
				items[set] = append(items[set], m.describe(set))
				size += len(m.ID) + setItemOverhead
			}
		}
		if size > api.MaxBytes {
			return nil, operation.ResponseTooLarge(api.MaxBytes, "ask for one set or one list at a time")
		}
	}
	return items, nil
}

func (s *Service) forgetSet(ctx context.Context, req *api.ForgetManifestSetRequest) (*api.ManifestSet, error) {
	if req.Set == "" {
		return nil, errs.Invalid("set", "", "the name of the set to forget")
	}

	for attempt := 1; ; attempt++ {
		b := newBatch(req.Set)
		var set api.ManifestSet
		err := s.inDraft(ctx, func(d *draft) (err error) {
			set, err = d.planToForget(b)
			return err
		})
		if err != nil {
			return nil, err
		}

		_, err = b.commit(ctx, s.deps.Replica)
		if !isOutdated(err) || attempt == maxPlans {
			return &set, err
		}
	}
}

// planToForget fills a batch that takes all items out of its set, and returns that set.
func (d *draft) planToForget(b *batch) (none api.ManifestSet, _ error) {
	records, err := d.findRecords("", func(stored *table.Item) bool { return isInSet(stored, b.set) })
	if err != nil {
		return none, err
	}
	if len(records) == 0 {
		return none, errs.New(errs.NotFound, `set %q not found; "nekoq sets list" shows the sets`, b.set).With(errs.Detail{Field: "set", Value: b.set})
	}
	if len(records[streamList]) > 0 {
		return none, errs.New(errs.FailedPrecond, "set %q has not finished deleting the streams of event logs; apply it again with pruning first", b.set)
	}
	members, err := d.membersOf(records)
	if err != nil {
		return none, err
	}

	if !slices.ContainsFunc(members, func(m member) bool { return m.object != nil }) && !d.isTrustedWith(b.set) {
		return none, errs.New(errs.Forbidden, "cannot forget set %q: you can see none of its items, so it needs the user who applied it last, or admin on system/manifest", b.set)
	}

	var items []api.ManifestSetItem
	for _, m := range members {
		if err := d.checkMayRelease(&m); err != nil {
			return none, errs.New(errs.CodeOf(err), "cannot forget set %q: %s", b.set, errs.From(err).Message)
		}
		items = append(items, m.describe(b.set))
		leave(m.Item, b.set)
		b.putRecord(m.Item)
	}

	b.forget = true
	if err := b.finish(peek(d, (*state.View).Revision)); err != nil {
		return none, err
	}
	return d.describeSet(b.set, items)
}

// checkMayRelease fails unless the caller may take an item out of a set. That needs the permission to delete it,
// because the set may be all that keeps another from doing so.
func (d *draft) checkMayRelease(m *member) error {
	if m.hidden {
		return errs.New(errs.Forbidden, "you may not read one of its %s, or their service is disabled on this node", m.kind.list)
	}
	if m.object == nil {
		return nil
	}

	// The kind's removal ends at its first operation, once that is authorized.
	probe := *d
	probe.onlyAuthorizes = true
	p := newPlan(&api.ApplyManifestRequest{Force: true})
	p.draft = &probe

	steps := d.Steps
	err := m.kind.remove(p, m.object.item, m.object)
	d.Steps = steps
	if errors.Is(err, errAuthorized) {
		return nil
	}
	return err
}

// isTrustedWith reports whether the caller may change a set without an item that shows a permission, because all
// are gone.
func (d *draft) isTrustedWith(name string) bool {
	set, err := d.describeSet(name, nil)
	isLastUser := err == nil && set.User == auth.FromContext(d.ctx).Name
	return isLastUser || d.may([]auth.Demand{{Action: auth.Admin, Resource: auth.Resource{Service: "system", Kind: "manifest"}}})
}
