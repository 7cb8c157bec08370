package config

import (
	"context"
	"fmt"
	"slices"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/memory"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// DraftDeletion proposes the deletion of an item, in place of its draft.
func (s *Service) DraftDeletion(ctx context.Context, req api.ChangeRequest) (*api.Item, error) {
	return s.changeItem(ctx, table.DoDraftDeletion, req)
}

// Drafts lists the drafts and drafted deletions, with their differences from the releases.
func (s *Service) Drafts(ctx context.Context, req api.DraftsRequest) (*api.DraftList, error) {
	if err := (&api.ItemsRequest{Area: req.Area, Group: req.Group}).Check(); err != nil {
		return nil, err
	}

	look := newLook(ctx, s)
	out, err := withView(ctx, s, false /* stale */, func(v *state.View) (*api.DraftList, error) {
		if err := checkAreaExists(v, req.Area); err != nil {
			return nil, err
		}
		return look.list(v, &req)
	})
	if err != nil {
		return nil, err
	}
	return out, look.store()
}

// list returns a page of drafts, and adds them to the look.
func (l *draftLook) list(v *state.View, req *api.DraftsRequest) (_ *api.DraftList, err error) {
	out := &api.DraftList{Drafts: []api.WaitingDraft{}}
	visible := visibleItems(l.ctx)
	reviews := newReviewSet(l.service, v)
	ofGroup := newReviewSetOf(l.service, v, nil)
	if req.Area == "" && slices.Contains(indexOf(v).Reviewed(), req.Group) {
		ofGroup = newReviewSetOf(l.service, v, []string{req.Group})
	}
	isSelected := func(row *table.Row) bool {
		return req.Group == "" || req.Group == row.Group || ofGroup.groupOf(row.Address) != ""
	}

	from := ""
	if after := req.Cursor(); after != nil {
		from = string(after) + "\x00"
	}

	indexOf(v).AscendIn(req.Area, "", from, func(_ string, row *table.Row) bool {
		stamp, _ := row.Waiting()
		isWaiting := stamp != nil && !row.Draft.IsPlaceholder()
		_, wasSeen := row.Seen[l.User]
		if (!isWaiting && !wasSeen) || !visible.Shows(row.Path()) || !isSelected(row) {
			return true
		}
		if !isWaiting {
			l.forget(row)
			return true
		}
		if len(out.Drafts) == api.MaxDraftsPerPage || operation.IsPageFull(&req.Page, out.Drafts) {
			out.GoOnAt(table.ItemKey(out.Drafts[len(out.Drafts)-1].Address))
			return false
		}

		var draft api.WaitingDraft
		draft, err = l.describe(v, row)
		draft.Review = reviews.groupOf(row.Address)
		out.Drafts = append(out.Drafts, draft)
		l.add(reviews, row)
		return err == nil
	})
	return out, err
}

func (l *draftLook) describe(v *state.View, row *table.Row) (api.WaitingDraft, error) {
	stamp, author := row.Waiting()
	draft := api.WaitingDraft{
		Address:  row.Address,
		Revision: row.Revision,
		Author:   api.UserOf(author),
		Changed:  *stamp,
		Deletion: row.Deletion != nil,
		Secret:   row.Draft != nil && row.Draft.Secret,
	}
	if warning, isStale := staleWarning(v, row, table.WhichDraft); isStale {
		draft.Warning = warning.Message
	}

	if !(staleReporter{l.ctx, l.service}).mayRead(row.Address) {
		draft.Diff = "The differences are not shown, because reading a hidden item needs the permission admin.\n"
		return draft, nil
	}
	diff, err := l.service.diffOfDraft(l.ctx, v, row)
	if err != nil {
		return draft, err
	}
	draft.Diff = diff
	return draft, memory.Reserve(l.ctx, len(diff))
}

// diffOfDraft compares the release with the draft. A missing release and a drafted deletion count as empty.
func (s *Service) diffOfDraft(ctx context.Context, v *state.View, row *table.Row) (diff string, err error) {
	var from, to api.Content
	var fromBytes, toBytes []byte
	if row.Release != nil {
		if from, fromBytes, err = contentOf(v, row, "from", "release"); err != nil {
			return "", err
		}
	}
	to.Type = from.Type
	if row.Draft != nil {
		if to, toBytes, err = s.readableContentOf(v, row, "to", table.WhichDraft); err != nil {
			return "", err
		}
	}

	fromName, toName := row.Path()+"@release", row.Path()+"@draft"
	if !from.Secret && !to.Secret {
		return unifiedDiff(ctx, fromName, toName, from.Type, to.Type, fromBytes, toBytes)
	}

	head := ""
	if row.Release != nil && row.Draft != nil {
		head = typeChange(from.Type, to.Type)
		if from.Secret != to.Secret {
			head += fmt.Sprintf("secret %t -> %t\n", from.Secret, to.Secret)
		}
	}
	comparison := s.compareSecrets(ctx, row.Address, &from, fromBytes, &to, toBytes)
	return head + secretDiff(fromName, toName, comparison), nil
}

// draftLook collects the drafts that one read shows to a possible reviewer.
type draftLook struct {
	ctx     context.Context
	service *Service
	table.Look
}

func newLook(ctx context.Context, s *Service) *draftLook {
	return &draftLook{ctx: ctx, service: s, Look: table.Look{User: auth.FromContext(ctx).Name}}
}

// add notes an item's draft if it needs review and the caller has not seen it yet. The caller's permissions do not
// matter, because it may publish with another credential.
func (l *draftLook) add(reviews *reviewSet, row *table.Row) {
	stamp, _ := row.Waiting()
	if stamp == nil || row.Seen[l.User] == stamp.Revision || replica.DraftOf(l.ctx) != nil {
		return
	}
	if _, wasSeen := row.Seen[l.User]; wasSeen || isReviewer(l.ctx, reviews, row) {
		l.Drafts = append(l.Drafts, table.SeenDraft{Address: row.Address, Revision: stamp.Revision})
	}
}

// forget notes that the caller has seen that an item's draft is gone. One look has room for a limited number.
func (l *draftLook) forget(row *table.Row) {
	if len(l.Drafts) < api.MaxTogether && replica.DraftOf(l.ctx) == nil {
		l.Drafts = append(l.Drafts, table.SeenDraft{Address: row.Address})
	}
}

// store replicates the look, so that it counts on every node. The read must fail if this does.
func (l *draftLook) store() error {
	if len(l.Drafts) == 0 {
		return nil
	}
	_, err := replica.Submit(replica.AsNode(l.ctx, "config"), l.service.replica, table.KindLook, record.Encode(&l.Look))
	return err
}

// isReviewer reports whether an item's draft needs review, and is not the caller's own.
func isReviewer(ctx context.Context, reviews *reviewSet, row *table.Row) bool {
	_, author := row.Waiting()
	return table.AreTwoUsers(author, auth.FromContext(ctx).Actor()) && reviews.groupOf(row.Address) != ""
}

func mayPublish(ctx context.Context, authorizer auth.Authorizer, a api.Address) bool {
	return auth.May(ctx, authorizer, api.Publish.Needs(&api.PublishRequest{Address: a}))
}

// checkAsSeen rejects the publication of drafts that need review if the caller has looked at some of them, but not at
// all as they are now.
func checkAsSeen(ctx context.Context, reviews *reviewSet, rows ...*table.Row) error {
	user := auth.FromContext(ctx).Name
	hasLooked := false
	var unseen *table.Row
	for _, row := range rows {
		if !isReviewer(ctx, reviews, row) {
			continue
		}
		seen, isKnown := row.Seen[user]
		hasLooked = hasLooked || isKnown
		if stamp, _ := row.Waiting(); unseen == nil && seen != stamp.Revision {
			unseen = row
		}
	}
	if !hasLooked || unseen == nil {
		return nil
	}

	_, author := unseen.Waiting()
	return errs.New(errs.RevisionMismatch,
		"review: you have not seen the draft of %s as it is now, with the content by %s; look at it again (nekoq config drafts %s), and then publish it",
		unseen.Path(), api.UserOf(author), unseen.Group).
		With(errs.Detail{Field: api.ReviewField, Value: unseen.Path()})
}

// checkNoneMissing rejects the publication of the drafts of whole groups if one that the caller has seen there is
// gone. Their author could otherwise have only a part of a change published, or replace all of it.
func checkNoneMissing(ctx context.Context, reviews *reviewSet, rows []*table.Row) (err error) {
	user := auth.FromContext(ctx).Name
	checked := map[api.Address]bool{}
	for _, published := range rows {
		place := api.Address{Area: published.Area, Group: published.Group}
		if checked[place] || !isReviewer(ctx, reviews, published) {
			continue
		}
		checked[place] = true

		indexOf(reviews.view).AscendIn(place.Area, place.Group, "", func(_ string, row *table.Row) bool {
			seen, wasSeen := row.Seen[user]
			if stamp, _ := row.Waiting(); wasSeen && (stamp == nil || stamp.Revision != seen) {
				err = errs.New(errs.RevisionMismatch,
					"review: the draft of %s that you have seen is gone; look at the drafts again (nekoq config drafts %s), and then publish them",
					row.Path(), row.Group).
					With(errs.Detail{Field: api.ReviewField, Value: row.Path()})
			}
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// reviewedDraft returns draftOf for a request. One that names no revision means the draft that the caller has seen.
func reviewedDraft(ctx context.Context, s *Service, ifRevision *uint64) func(*state.View, *table.Row) (api.Content, []byte, error) {
	return func(v *state.View, row *table.Row) (api.Content, []byte, error) {
		c, b, err := draftOf(v, row)
		if err == nil && ifRevision == nil {
			err = checkAsSeen(ctx, newReviewSet(s, v), row)
		}
		return c, b, err
	}
}

// defaultsOf returns the row from which a new content takes its type and its secret flag, unless it names them. Those
// of a draft must not reach clients through another's content if its author may not publish.
func defaultsOf(row *table.Row, isDraft bool) *table.Row {
	if row == nil || !row.DraftOnly || isDraft {
		return row
	}

	trusted := *row
	trusted.Draft = nil
	if row.Release == nil { // no client loses a value if this stays secret
		trusted.Draft = &api.Draft{Content: api.Content{Secret: row.Draft.Secret || row.AwaitsValue()}}
	}
	return &trusted
}
