package config

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	udiff "github.com/aymanbagabas/go-udiff"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// GroupDelete forgets what belongs to a group as a whole; its items stay.
func (s *Service) GroupDelete(ctx context.Context, r api.NameRequest) (*api.Done, error) {
	return s.deleteNamed(ctx, table.KindGroupDelete, r.Name)
}

func (s *Service) deleteNamed(ctx context.Context, kind command.Kind, name string) (*api.Done, error) {
	if err := api.CheckGroup("name", name); err != nil {
		return nil, err
	}
	res, err := replica.Submit(ctx, s.replica, kind, record.Encode(&table.Name{Name: name}))
	return &api.Done{Revision: res.Revision}, err
}

// ScopeDelete takes a scope away.
func (s *Service) ScopeDelete(ctx context.Context, r api.NameRequest) (*api.Done, error) {
	return s.deleteNamed(ctx, table.KindScopeDelete, r.Name)
}

// seen answers from a view.
func seen[Out any](ctx context.Context, s *Service, stale bool, from func(v *state.View) (*Out, error)) (*Out, error) {
	v, err := s.view(ctx, stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	return from(v)
}

// seenItem answers from a view about an item, which may be a deleted one.
func seenItem[Out any](ctx context.Context, s *Service, a api.Address, stale bool, from func(v *state.View, row *table.Row) (*Out, error)) (*Out, error) {
	if err := a.Check(); err != nil {
		return nil, err
	}
	return seen(ctx, s, stale, func(v *state.View) (*Out, error) {
		row, ok, err := table.GetRow(v, a)
		if err != nil {
			return nil, err
		}
		if !ok {
			return nil, table.NotFound(a)
		}
		return from(v, &row)
	})
}

// Groups lists the groups that have settings.
func (s *Service) Groups(ctx context.Context, r api.ListRequest) (*api.GroupList, error) {
	return seen(ctx, s, r.Stale, func(v *state.View) (*api.GroupList, error) {
		return &api.GroupList{Groups: append([]api.Group{}, indexOf(v).Groups()...)}, nil
	})
}

// Scopes lists the scopes in the order in which they are asked.
func (s *Service) Scopes(ctx context.Context, r api.ListRequest) (*api.ScopeList, error) {
	return seen(ctx, s, r.Stale, func(v *state.View) (*api.ScopeList, error) {
		return &api.ScopeList{Scopes: append([]api.Scope{}, indexOf(v).Scopes()...)}, nil
	})
}

// Item gives an item with one of its contents. An item that has no release yet is
// given without one when none was asked for by name, and a secret one only with Reveal.
func (s *Service) Item(ctx context.Context, r api.ItemRequest) (*api.ItemContent, error) {
	return seenItem(ctx, s, r.Address, r.Stale, func(v *state.View, row *table.Row) (*api.ItemContent, error) {
		if row.Deleted && r.Which == "" {
			return nil, table.NotFound(r.Address)
		}

		out := &api.ItemContent{Item: row.Item, Which: r.Which}
		if r.Which == "" {
			if row.Release == nil {
				return out, nil
			}
			out.Which = "release"
		}

		c, b, err := contentOf(v, row, "which", out.Which)
		if err != nil {
			return nil, err
		}
		out.Type, out.Secret = c.Type, c.Secret
		if c.Secret && !r.Reveal {
			return out, nil
		}

		if err := memory.Reserve(ctx, len(b)); err != nil {
			return nil, err
		}
		b, err = s.open(r.Address, &c, b)
		if out.Bytes = bytes.Clone(b); c.Secret && err == nil {
			auth.Note(s.auth, auth.FromContext(ctx), auth.Demand{Action: "reveal", Resource: api.SecretResource(r.Address)}, nil)
		}
		return out, err
	})
}

// contentOf reads the content that which, given as field, names.
func contentOf(v *state.View, row *table.Row, field, which string) (c api.Content, b []byte, err error) {
	missing := errs.New(errs.NotFound, "%s: item %s has no %s", field, row.Path(), which).With(errs.Detail{Field: field, Value: which})
	var key []byte
	name, isGray := strings.CutPrefix(which, "gray:")
	if isGray {
		missing.Message = field + ": item " + row.Path() + " has no canary release " + strconv.Quote(name)
	}

	switch {
	case which == "release" && row.Release != nil:
		c, key = row.Release.Content, table.ReleaseKey(row.ID, row.Release.Number)
	case which == "draft" && row.Draft != nil:
		c, key = row.Draft.Content, table.SlotKey(row.ID, table.SlotDraft)
	case which == "scheduled" && row.Scheduled != nil:
		c, key = row.Scheduled.Content, table.SlotKey(row.ID, table.SlotScheduled)
	case which == "schema" && row.Schema != nil:
		c, key = *row.Schema, table.SlotKey(row.ID, table.SlotSchema)
	case isGray:
		for i := range row.Gray {
			if row.Gray[i].Name == name {
				c, key = row.Gray[i].Content, table.GrayKey(row.ID, name)
			}
		}
	default:
		if n, err := strconv.ParseUint(which, 10, 64); err == nil {
			return releaseOf(v, row, field, n)
		}
		if which != "release" && which != "draft" && which != "scheduled" && which != "schema" {
			return c, nil, errs.Invalid(field, which, "release, draft, scheduled, schema, gray:NAME or a release number")
		}
	}

	if key == nil {
		return c, nil, missing
	}
	b, err = contentAt(v, key)
	return c, b, err
}

// contentAt reads bytes that must be there; the slice is the state's.
func contentAt(v *state.View, key []byte) ([]byte, error) {
	b, ok := table.Content(v, key)
	if !ok {
		return nil, errs.Damaged("the content of a configuration item", "it is missing")
	}
	return b, nil
}

// knownArea refuses a filter by an area that is not there; "" is no filter.
func knownArea(v *state.View, area string) error {
	if area == "" {
		return nil
	}
	if _, ok := areas.TreeOf(v).Get(area); !ok {
		return errs.New(errs.NotFound, "area %q not found", area).With(errs.Detail{Field: "area", Value: area})
	}
	return nil
}

// Items lists items in the order of area, group and key.
func (s *Service) Items(ctx context.Context, r api.ItemsRequest) (*api.ItemList, error) {
	if err := r.Check(); err != nil {
		return nil, err
	}
	v, err := s.view(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	if err := knownArea(v, r.Area); err != nil {
		return nil, err
	}

	if r.Latest > 0 {
		return latestItems(ctx, v, &r), nil
	}
	out, sight := &api.ItemList{Items: []api.Item{}}, sightOf(ctx)
	from := ""
	if r.Area != "" && r.Group != "" {
		from = string(table.ItemKey(api.Address{Area: r.Area, Group: r.Group, Key: r.Prefix}))
	}
	if after := r.Cursor(); after != nil {
		from = max(from, string(after)+"\x00")
	}
	indexOf(v).AscendIn(r.Area, r.Group, from, func(_ string, row *table.Row) bool {
		if !sight.Shows(row.Path()) {
			return true
		}
		if !r.Fits(&row.Item) {
			return r.Area == "" || row.Key < r.Prefix || strings.HasPrefix(row.Key, r.Prefix) // else no later key begins so
		}
		if operation.IsPageFull(&r.Page, out.Items) {
			out.GoOnAt(table.ItemKey(out.Items[len(out.Items)-1].Address))
			return false
		}
		out.Items = append(out.Items, row.Item)
		return true
	})
	return out, nil
}

// sightOf gives the items that a list may show, by their paths.
func sightOf(ctx context.Context) *auth.Sight { return auth.SightOf(ctx, "warehouse", "config") }

// latestItems gives the items that were changed last, the newest first.
func latestItems(ctx context.Context, v *state.View, r *api.ItemsRequest) *api.ItemList {
	out, sight := &api.ItemList{Items: []api.Item{}}, sightOf(ctx)
	indexOf(v).AscendIn(r.Area, r.Group, "", func(_ string, row *table.Row) bool {
		if !r.Fits(&row.Item) || !sight.Shows(row.Path()) {
			return true
		}
		newer := func(i api.Item, revision uint64) int { return cmp.Compare(revision, i.Revision) }
		if at, _ := slices.BinarySearchFunc(out.Items, row.Revision, newer); at < r.Latest {
			out.Items = slices.Insert(out.Items, at, row.Item)
			out.Items = out.Items[:min(len(out.Items), r.Latest)]
		}
		return true
	})
	return out
}

// History lists the releases of an item, newest first, those of a deleted item too.
func (s *Service) History(ctx context.Context, r api.HistoryRequest) (*api.HistoryList, error) {
	return seenItem(ctx, s, r.Address, r.Stale, func(v *state.View, row *table.Row) (*api.HistoryList, error) {
		out := &api.HistoryList{Releases: []api.Release{}}
		before := uint64(0)
		if c := r.Cursor(); len(c) == 8 {
			before = binary.BigEndian.Uint64(c)
		}
		err := table.Releases(v, row.ID, before, func(rel api.Release) bool {
			if operation.IsPageFull(&r.Page, out.Releases) {
				out.GoOnAt(binary.BigEndian.AppendUint64(nil, out.Releases[len(out.Releases)-1].Number))
				return false
			}
			out.Releases = append(out.Releases, rel)
			return true
		})
		return out, err
	})
}

// Diff compares two contents of an item.
func (s *Service) Diff(ctx context.Context, r api.DiffRequest) (*api.Diff, error) {
	return seenItem(ctx, s, r.Address, r.Stale, func(v *state.View, row *table.Row) (*api.Diff, error) {
		var from api.Content
		var fromBytes []byte
		var err error
		if r.From != "release" || row.Release != nil { // what was never published is compared with nothing
			from, fromBytes, err = contentOf(v, row, "from", r.From)
		}
		if err != nil {
			return nil, err
		}

		to, toBytes, err := contentOf(v, row, "to", r.To)
		if err != nil {
			return nil, err
		}

		path := r.Path()
		if from.Secret || to.Secret {
			return &api.Diff{From: r.From, To: r.To, Equal: from.Hash == to.Hash, Unified: unifiedSecrets(path+"@"+r.From, path+"@"+r.To, from.Hash == to.Hash)}, nil
		}
		text, err := unified(ctx, path+"@"+r.From, path+"@"+r.To, from.Type, to.Type, fromBytes, toBytes)
		if err != nil {
			return nil, err
		}
		return &api.Diff{From: r.From, To: r.To, Equal: from.Hash == to.Hash, Unified: text}, nil
	})
}

// maxDiff is the most bytes of both sides of which a difference is worked out, which
// takes time that grows faster than they do.
const maxDiff = 2 << 20

// diffLineBytes is the memory that the library takes for a line.
const diffLineBytes = 128

func unified(ctx context.Context, from, to, fromType, toType string, a, b []byte) (string, error) {
	head := ""
	if fromType != toType && fromType != "" {
		head = "content type " + fromType + " -> " + toType + "\n"
	}
	if bytes.Equal(a, b) {
		return head, nil
	}
	if len(a)+len(b) > maxDiff {
		return head + "--- " + from + "\n+++ " + to + "\nThe contents differ but are too large to diff.\n", nil
	}

	scratch := memory.NewScratch(ctx)
	defer scratch.Release()
	lines := bytes.Count(a, []byte("\n")) + bytes.Count(b, []byte("\n"))
	if err := scratch.Grow(memory.Copies*(len(a)+len(b)) + lines*diffLineBytes); err != nil {
		return "", err
	}
	return head + udiff.Unified(from, to, string(a), string(b)), nil
}
