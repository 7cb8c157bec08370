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
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/state"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// withView calls fn with a view, and releases the view afterwards.
func withView[Out any](ctx context.Context, s *Service, stale bool, fn func(v *state.View) (*Out, error)) (*Out, error) {
	v, err := s.view(ctx, stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	return fn(v)
}

// withItem is like withView, and also passes the row of an item, which may be deleted.
func withItem[Out any](
	ctx context.Context, s *Service, a api.Address, stale bool, fn func(v *state.View, row *table.Row) (*Out, error),
) (*Out, error) {
	if err := a.Check(); err != nil {
		return nil, err
	}
	return withView(ctx, s, stale, func(v *state.View) (*Out, error) {
		row, err := existingRow(v, a)
		if err != nil {
			return nil, err
		}
		return fn(v, &row)
	})
}

// withLook is withItem for a read that may show the draft, which then counts as seen. A stale read must work
// without a quorum, so it does not count.
func withLook[Out any](
	ctx context.Context, s *Service, a api.Address, stale, showsDraft bool, fn func(v *state.View, row *table.Row) (*Out, error),
) (*Out, error) {
	look := newLook(ctx, s)
	out, err := withItem(ctx, s, a, stale, func(v *state.View, row *table.Row) (*Out, error) {
		if showsDraft && !stale {
			look.add(newReviewSet(s, v), row)
		}
		return fn(v, row)
	})
	if err != nil {
		return nil, err
	}
	return out, look.store()
}

// existingRow returns the row of an item, which may be deleted, or a NotFound error.
func existingRow(v *state.View, a api.Address) (table.Row, error) {
	row, ok, err := table.GetRow(v, a)
	if err == nil && !ok {
		err = table.NotFound(a)
	}
	return row, err
}

// Groups lists the groups that have settings.
func (s *Service) Groups(ctx context.Context, req api.ListRequest) (*api.GroupList, error) {
	return withView(ctx, s, req.Stale, func(v *state.View) (*api.GroupList, error) {
		return &api.GroupList{Groups: append([]api.Group{}, indexOf(v).Groups()...)}, nil
	})
}

// Scopes lists the scopes in the order in which they are matched.
func (s *Service) Scopes(ctx context.Context, req api.ListRequest) (*api.ScopeList, error) {
	return withView(ctx, s, req.Stale, func(v *state.View) (*api.ScopeList, error) {
		return &api.ScopeList{Scopes: append([]api.Scope{}, indexOf(v).Scopes()...)}, nil
	})
}

// Item returns an item with the content that req.Which selects. The default is the current release, or no
// content if there is none. Secret content is included only with req.Reveal.
func (s *Service) Item(ctx context.Context, req api.ItemRequest) (*api.ItemContent, error) {
	showsDraft := req.Which == table.WhichDraft
	return withLook(ctx, s, req.Address, req.Stale, showsDraft, func(v *state.View, row *table.Row) (*api.ItemContent, error) {
		if row.Deleted && req.Which == "" {
			return nil, table.NotFound(req.Address)
		}

		out := &api.ItemContent{Item: row.Item, Which: req.Which}
		out.Warnings = staleReporter{ctx, s}.warningsOf(v, row)
		out.Review = newReviewSet(s, v).groupOf(row.Address)
		if req.Which == "" {
			if row.Release == nil {
				return out, nil
			}
			out.Which = "release"
		}

		c, b, err := s.readableContentOf(v, row, "which", out.Which)
		if err != nil {
			return nil, err
		}
		out.Type, out.Secret = c.Type, c.Secret
		if c.Secret && !req.Reveal {
			return out, nil
		}

		if err := memory.Reserve(ctx, len(b)); err != nil {
			return nil, err
		}
		b, err = decryptContent(s.keys, req.Address, &c, b)
		out.Bytes = bytes.Clone(b)
		if c.Secret && err == nil {
			auth.Note(s.auth, auth.FromContext(ctx), auth.Demand{Action: "reveal", Resource: api.SecretResource(req.Address)}, nil)
		}
		return out, err
	})
}

// contentOf returns the item's content that which selects, as it is stored. field is the request field to
// name in errors.
func contentOf(v *state.View, row *table.Row, field, which string) (c api.Content, b []byte, err error) {
	missing := errs.New(errs.NotFound, "%s: item %s has no %s", field, row.Path(), which).With(errs.Detail{Field: field, Value: which})
	var key []byte
	name, isCanary := strings.CutPrefix(which, "gray:")
	if isCanary {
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
	case isCanary:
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
	b, err = contentAt(v, key, itemContent)
	return c, b, err
}

const itemContent = "the content of a configuration item"

// contentAt returns the bytes of a content that must exist. what names it in the error. The slice belongs to the view.
func contentAt(v *state.View, key []byte, what string) ([]byte, error) {
	b, ok := table.Content(v, key)
	if !ok {
		return nil, errs.Damaged(what, "it is missing")
	}
	return b, nil
}

// checkAreaExists rejects an unknown area. It accepts "", which means no filter.
func checkAreaExists(v *state.View, area string) error {
	if area == "" {
		return nil
	}
	if _, ok := areas.TreeOf(v).Get(area); !ok {
		return errs.New(errs.NotFound, "area %q not found", area).With(errs.Detail{Field: "area", Value: area})
	}
	return nil
}

// Items lists items, sorted by area, group and key.
func (s *Service) Items(ctx context.Context, req api.ItemsRequest) (*api.ItemList, error) {
	if err := req.Check(); err != nil {
		return nil, err
	}
	v, err := s.view(ctx, req.Stale)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	if err := checkAreaExists(v, req.Area); err != nil {
		return nil, err
	}

	reviews := newReviewSet(s, v)
	if req.Latest > 0 {
		return latestItems(ctx, reviews, &req), nil
	}
	out, visible := &api.ItemList{Items: []api.Item{}}, visibleItems(ctx)
	from := ""
	if req.Area != "" && req.Group != "" {
		from = string(table.ItemKey(api.Address{Area: req.Area, Group: req.Group, Key: req.Prefix}))
	}
	if after := req.Cursor(); after != nil {
		from = max(from, string(after)+"\x00")
	}
	indexOf(v).AscendIn(req.Area, req.Group, from, func(_ string, row *table.Row) bool {
		if !visible.Shows(row.Path()) {
			return true
		}
		if !req.Fits(&row.Item) {
			return req.Area == "" || row.Key < req.Prefix || strings.HasPrefix(row.Key, req.Prefix) // stop after the keys with the prefix
		}
		if operation.IsPageFull(&req.Page, out.Items) {
			out.GoOnAt(table.ItemKey(out.Items[len(out.Items)-1].Address))
			return false
		}
		out.Items = append(out.Items, reviews.listed(row))
		return true
	})
	return out, nil
}

// visibleItems returns the paths of the items that the caller may list.
func visibleItems(ctx context.Context) *auth.Sight { return auth.SightOf(ctx, "warehouse", "config") }

// latestItems returns the req.Latest most recently changed items, newest first.
func latestItems(ctx context.Context, reviews *reviewSet, req *api.ItemsRequest) *api.ItemList {
	out, visible := &api.ItemList{Items: []api.Item{}}, visibleItems(ctx)
	indexOf(reviews.view).AscendIn(req.Area, req.Group, "", func(_ string, row *table.Row) bool {
		if !req.Fits(&row.Item) || !visible.Shows(row.Path()) {
			return true
		}
		newer := func(i api.Item, revision uint64) int { return cmp.Compare(revision, i.Revision) }
		if pos, _ := slices.BinarySearchFunc(out.Items, row.Revision, newer); pos < req.Latest {
			out.Items = slices.Insert(out.Items, pos, reviews.listed(row))
			out.Items = out.Items[:min(len(out.Items), req.Latest)]
		}
		return true
	})
	return out
}

// History lists an item's releases, newest first. The item may be deleted.
func (s *Service) History(ctx context.Context, req api.HistoryRequest) (*api.HistoryList, error) {
	return withItem(ctx, s, req.Address, req.Stale, func(v *state.View, row *table.Row) (*api.HistoryList, error) {
		out := &api.HistoryList{Releases: []api.Release{}}
		before := uint64(0)
		if c := req.Cursor(); len(c) == 8 {
			before = binary.BigEndian.Uint64(c)
		}
		lastSecret, err := lastSecretRelease(v, row)
		if err != nil {
			return nil, err
		}

		err = table.Releases(v, row.ID, before, func(rel api.Release) bool {
			if operation.IsPageFull(&req.Page, out.Releases) {
				out.GoOnAt(binary.BigEndian.AppendUint64(nil, out.Releases[len(out.Releases)-1].Number))
				return false
			}
			out.Releases = append(out.Releases, asListed(rel, lastSecret))
			return true
		})
		return out, err
	})
}

// Diff compares two contents of an item.
func (s *Service) Diff(ctx context.Context, req api.DiffRequest) (*api.Diff, error) {
	showsDraft := req.From == table.WhichDraft || req.To == table.WhichDraft
	return withLook(ctx, s, req.Address, req.Stale, showsDraft, func(v *state.View, row *table.Row) (*api.Diff, error) {
		var from api.Content
		var fromBytes []byte
		var err error
		if req.From != "release" || row.Release != nil { // a missing release counts as empty
			from, fromBytes, err = s.readableContentOf(v, row, "from", req.From)
		}
		if err != nil {
			return nil, err
		}

		to, toBytes, err := s.readableContentOf(v, row, "to", req.To)
		if err != nil {
			return nil, err
		}

		out := &api.Diff{From: req.From, To: req.To, Equal: req.From == req.To || from.Hash == to.Hash}
		fromName, toName := req.Path()+"@"+req.From, req.Path()+"@"+req.To
		if from.Secret || to.Secret {
			comparison := s.compareSecrets(ctx, req.Address, &from, fromBytes, &to, toBytes)
			out.Equal = comparison == secretsEqual
			out.Unified = secretDiff(fromName, toName, comparison)
			return out, nil
		}
		out.Unified, err = unifiedDiff(ctx, fromName, toName, from.Type, to.Type, fromBytes, toBytes)
		if err != nil {
			return nil, err
		}
		return out, nil
	})
}

// maxDiffBytes limits the total size of two contents to diff, because the time grows faster than linearly.
const maxDiffBytes = 2 << 20

// diffLineBytes is the memory that the diff library needs per line.
const diffLineBytes = 128

// typeChange returns the line that precedes a diff of contents with different types, or "".
func typeChange(from, to string) string {
	if from == to || from == "" {
		return ""
	}
	return "content type " + from + " -> " + to + "\n"
}

func unifiedDiff(ctx context.Context, from, to, fromType, toType string, a, b []byte) (string, error) {
	head := typeChange(fromType, toType)
	if bytes.Equal(a, b) {
		return head, nil
	}
	if len(a)+len(b) > maxDiffBytes {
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
