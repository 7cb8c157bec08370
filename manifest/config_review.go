package manifest

import (
	"bytes"
	"errors"

	"nekoq/manifest/api"
	"nekoq/manifest/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
	configservice "nekoq/warehouse/config"
	config "nekoq/warehouse/config/api"
)

// errAwaitsReview means that a change of a configuration item was drafted, because a second user must carry it out.
var errAwaitsReview = errors.New("manifest: the change waits for its review")

// awaitingReview is how a field differs from the manifest until then.
func awaitingReview(field string) []fielddiff.FieldChange {
	return []fielddiff.FieldChange{{Path: field, After: `"(waits for review)"`}}
}

// mayOnlyDraft reports whether the caller may draft an item, but not publish it.
func (p *plan) mayOnlyDraft(address config.Address) bool {
	mayPublish := p.may(config.Publish.Needs(&config.PublishRequest{Address: address}))
	return !mayPublish && p.may(config.WriteDraft.Needs(&config.WriteRequest{Address: address}))
}

// draftForReview saves a content as the draft of an item that needs review. It returns errAwaitsReview on success.
func draftForReview(p *plan, publish *config.PublishRequest) error {
	item, err := changeItem(p, &config.WriteDraft, &config.WriteRequest{
		Address: publish.Address,
		Type:    publish.Type,
		Bytes:   publish.Bytes,
		Secret:  publish.Secret,
		Comment: publish.Comment,
	})
	if err != nil {
		return err
	}
	if item.Review == "" { // nobody expects a draft here, so the apply must fail
		return auth.Require(p.context(), p.deps.Auth, config.Publish.Needs(publish))
	}

	p.Drift = awaitingReview("content")
	p.report.notef(`config %s is not published, because group %s requires review; another user must publish its draft: see "nekoq config drafts %[2]s"`,
		item.Path(), item.Review)
	return errAwaitsReview
}

// draftUnlessPublished is draftForReview for a caller who cannot find out by publishing whether a content is new.
// listed is nil if the item does not exist.
func draftUnlessPublished(p *plan, publish *config.PublishRequest, listed *config.Item, was *api.ConfigItem) error {
	if listed == nil || listed.Release == nil || listed.Review == "" {
		return draftForReview(p, publish)
	}

	release := listed.Release
	changesType := publish.Type != "" && publish.Type != release.Type
	changesSecrecy := publish.Secret != nil && *publish.Secret != release.Secret
	if changesType || changesSecrecy {
		return draftForReview(p, publish)
	}

	published := []byte(*was.Content)
	if release.Secret {
		reveal := &config.ItemRequest{Address: publish.Address, Reveal: true}
		if !p.may(config.GetItem.Needs(reveal)) {
			return draftForReview(p, publish)
		}
		revealed, err := call(p.draft, &config.GetItem, reveal)
		if err != nil {
			return err
		}
		published = revealed.Bytes
	}

	content, err := publish.Bytes.Plain()
	if err != nil || bytes.Equal(content, published) {
		return err
	}
	return draftForReview(p, publish)
}

// putSettingsOfDraft applies the settings that do not stand in the way of a waiting draft. An apply after its
// publication makes the item read-only, and sets a schema that the current release does not match.
func putSettingsOfDraft(p *plan, address config.Address, c, was *api.ConfigItem) error {
	if c.Description != was.Description {
		if err := run(p, &config.ChangeSettings, &config.SettingsRequest{Address: address, Description: &c.Description}); err != nil {
			return err
		}
	}
	if c.Schema == was.Schema || c.Schema == "" {
		return nil
	}

	err := run(p, &config.ChangeSettings, &config.SettingsRequest{Address: address, Schema: &c.Schema})
	if errs.Has(err, errs.Conflict) {
		p.report.notef("config %s has no schema until its draft is published and the manifest is applied again", address.Path())
		return nil
	}
	if err != nil {
		return err
	}

	validity, err := call(p.draft, &config.Validate, &config.ValidateRequest{
		Area: address.Area, Group: address.Group, Key: address.Key, Which: "draft",
	})
	if err == nil && !validity.Valid && !validity.BreaksDependant {
		return errs.New(errs.InvalidArgument, "%s", validity.Error).With(errs.Detail{Field: "content"})
	}
	return err
}

// draftDeletion proposes the deletion of an item that needs review. It returns errAwaitsReview on success.
func draftDeletion(p *plan, item *config.Item) error {
	if item.Deletion == nil {
		if _, err := changeItem(p, &config.DraftDeletion, &config.ChangeRequest{Address: item.Address}); err != nil {
			return err
		}
	}

	p.report.notef(`config %s is not deleted, because group %s requires review; another user must delete it: see "nekoq config drafts %[2]s"`,
		item.Path(), item.Review)
	return errAwaitsReview
}

// changeItem calls an operation that may replace another user's draft, and reports its warning.
func changeItem[Q any](p *plan, op *operation.Call[Q, config.Item], req *Q) (*config.Item, error) {
	item, err := call(p.draft, op, req)
	if err != nil {
		return nil, err
	}
	for _, warning := range item.Problems {
		p.report.notef("config: %s", warning)
	}
	return item, nil
}

// findDraft returns the draft that an item has now, if it had one when it was listed. listed may be nil.
func findDraft(p *plan, listed *config.Item) (draft configservice.PendingDraft, found bool) {
	if listed == nil || listed.Draft == nil {
		return draft, false
	}

	view := p.View()
	defer view.Release()
	return configservice.FindDraft(view, listed.Address)
}

// settleDraft deals with the draft of an item whose release has the file's content. Such a draft may be that of a
// reverted commit, which would otherwise go out with the group's other drafts.
//
// An apply saves drafts only where review is required. Any other draft was written by hand, so it stays even if
// its author is the caller.
func settleDraft(p *plan, listed *config.Item) error {
	draft, found := findDraft(p, listed)
	if !found || draft.IsRelease {
		return nil
	}

	if listed.Review == "" || draft.Author != config.UserOf(auth.FromContext(p.ctx).Actor()) {
		p.report.notef(`config: the draft of %s by %s differs from the file, and still waits to be published; see "nekoq config diff %[1]s"`,
			draft.Path(), draft.Author)
		return nil
	}

	// Another user may replace the draft before the commit. A revision that this apply has assigned cannot tell.
	discard := &config.ChangeRequest{Address: draft.Address}
	if draft.Revision == listed.Revision {
		discard.IfRevision = &draft.Revision
	}
	p.report.notef("config: this withdraws your draft of %s, because the file has the released content", draft.Path())
	return run(p, &config.DiscardDraft, discard)
}

// noteDroppedDrafts warns of the drafts that an apply without pruning leaves in the items that its set has dropped.
func (p *plan) noteDroppedDrafts(dropped []*table.Item) error {
	members, err := p.membersOfKind(configKind, dropped)
	for _, m := range members {
		if m.object == nil {
			continue
		}
		if draft, found := findDraft(p, m.object.listed.(*config.Item)); found {
			p.report.notef("config: the draft of %s by %s still waits to be published, although the file no longer lists the item; "+
				"discard it, or apply with pruning", draft.Path(), draft.Author)
		}
	}
	return err
}
