package client

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strconv"

	"nekoq/services/errs"
	"nekoq/services/wire"
	"nekoq/warehouse/config/api"
)

// Types used by [Conf]. They are documented in package warehouse/config/api.
type (
	ConfAddress    = api.Address
	ConfItem       = api.Item
	ConfContent    = api.ItemContent
	ConfRelease    = api.Release
	ConfRule       = api.Rule
	ConfDiff       = api.Diff
	ConfOutcome    = api.Outcome
	ConfComparison = api.Comparison
	ConfArchived   = api.Archived
	ConfGroup      = api.Group
	ConfScope      = api.Scope
	ConfListenerOf = api.Listener
	ConfListeners  = api.ListenersRequest
	ConfItems      = api.ItemsRequest
	ConfValidate   = api.ValidateRequest
	ConfValidity   = api.Validity
	ConfOverview   = api.Overview

	ConfPublishDrafts = api.PublishDraftsRequest
	ConfDraftOf       = api.DraftOf
	ConfWrite         = api.WriteRequest
	ConfPublish       = api.PublishRequest
	ConfRollback      = api.RollbackRequest
	ConfSettings      = api.SettingsRequest
	ConfGray          = api.GrayRequest
	ConfClone         = api.CloneRequest
	ConfCompare       = api.CompareRequest
	ConfImport        = api.ImportRequest
	ConfExport        = api.ExportRequest
	ConfManifest      = api.Manifest
	ConfFile          = api.File
	ConfQuery         = api.EffectiveRequest
	ConfEffective     = api.Effective
	ConfLevel         = api.Level
	ConfStaleWarning  = api.StaleWarning
	ConfWaitingDraft  = api.WaitingDraft
)

// Conf accesses the configuration centre. Programs that consume configuration need only Get, GetAll and
// Subscribe; the other methods manage it.
type Conf struct {
	c          *Client
	ifRevision *uint64 // set by IfRevision
	force      bool    // set by Force
}

// Force returns a Conf whose changes go through although they undo a later release, replace another user's draft or a
// scheduled release, or break a reference. Each such change is audited. It is the same as a request's field Force.
func (c Conf) Force() Conf {
	c.force = true
	return c
}

// IfRevision returns a Conf that changes an item only if it is at this revision, where 0 means that it
// must not exist. A request's own IfRevision field takes precedence.
func (c Conf) IfRevision(revision uint64) Conf {
	c.ifRevision = &revision
	return c
}

// Conf returns the API of the configuration centre.
func (c *Client) Conf() Conf { return Conf{c: c} }

// Draft writes the draft of an item, creating the item if necessary. It fails with the code conflict if that would
// replace another user's draft, unless it is forced.
func (c Conf) Draft(ctx context.Context, r ConfWrite) (ConfItem, error) {
	r.Force = r.Force || c.force
	r.IfRevision = cmp.Or(r.IfRevision, c.ifRevision)
	return value(Call(ctx, c.c, &api.WriteDraft, &r))
}

// Discard deletes the draft of an item.
func (c Conf) Discard(ctx context.Context, addr ConfAddress) (ConfItem, error) {
	return value(Call(ctx, c.c, &api.DiscardDraft, &api.ChangeRequest{Address: addr, IfRevision: c.ifRevision}))
}

// DraftDeletion proposes the deletion of an item, in place of its draft. In a group that requires review,
// another user can then delete the item.
func (c Conf) DraftDeletion(ctx context.Context, addr ConfAddress, comment string) (ConfItem, error) {
	r := api.ChangeRequest{Address: addr, Comment: comment, IfRevision: c.ifRevision, Force: c.force}
	return value(Call(ctx, c.c, &api.DraftDeletion, &r))
}

// Drafts lists the drafts that wait, with their differences. An empty area or group matches everything.
// To publish exactly one of them, pass its Revision to IfRevision.
func (c Conf) Drafts(ctx context.Context, area, group string) ([]ConfWaitingDraft, error) {
	r := api.DraftsRequest{Area: area, Group: group}
	return appendPages(ctx, c.c, []ConfWaitingDraft{}, &api.ListDrafts, &r, &r.Page, func(l *api.DraftList) ([]ConfWaitingDraft, string) {
		return l.Drafts, l.NextPageToken
	})
}

// Publish publishes the draft or the given content, now or at a scheduled time. Unless it is forced, it fails with
// the code conflict if the draft would undo a later release, or if another release is scheduled already.
func (c Conf) Publish(ctx context.Context, r ConfPublish) (ConfItem, error) {
	r.Force = r.Force || c.force
	r.IfRevision = cmp.Or(r.IfRevision, c.ifRevision)
	return value(Call(ctx, c.c, &api.Publish, &r))
}

// PublishDrafts publishes the drafts of several items atomically, now or at a scheduled time.
func (c Conf) PublishDrafts(ctx context.Context, r ConfPublishDrafts) (ConfOutcome, error) {
	r.Force = r.Force || c.force
	return value(Call(ctx, c.c, &api.PublishDrafts, &r))
}

// Unschedule cancels a scheduled publication, whose content becomes the draft. It fails with a conflict if the item has
// another draft. If c comes from [Conf.Force], that draft stays and the scheduled content is deleted.
func (c Conf) Unschedule(ctx context.Context, addr ConfAddress) (ConfItem, error) {
	return value(Call(ctx, c.c, &api.Unschedule, &api.ChangeRequest{Address: addr, IfRevision: c.ifRevision, Force: c.force}))
}

// Rollback publishes an earlier release again.
func (c Conf) Rollback(ctx context.Context, r ConfRollback) (ConfItem, error) {
	r.Force = r.Force || c.force
	r.IfRevision = cmp.Or(r.IfRevision, c.ifRevision)
	return value(Call(ctx, c.c, &api.Rollback, &r))
}

// Delete deletes an item; its history stays for a while.
func (c Conf) Delete(ctx context.Context, addr ConfAddress, comment string) (ConfItem, error) {
	r := api.ChangeRequest{Address: addr, Comment: comment, IfRevision: c.ifRevision, Force: c.force}
	return value(Call(ctx, c.c, &api.DeleteItem, &r))
}

// ForceDelete deletes an item even if that breaks an item that refers to it. This is audited.
func (c Conf) ForceDelete(ctx context.Context, addr ConfAddress, comment string) (ConfItem, error) {
	return c.Force().Delete(ctx, addr, comment)
}

// Settings changes an item's description, schema or read-only flag.
func (c Conf) Settings(ctx context.Context, r ConfSettings) (ConfItem, error) {
	r.IfRevision = cmp.Or(r.IfRevision, c.ifRevision)
	return value(Call(ctx, c.c, &api.ChangeSettings, &r))
}

// Gray creates or updates a canary (gray) release. Without r.Bytes, its content is unchanged.
func (c Conf) Gray(ctx context.Context, r ConfGray) (ConfItem, error) {
	r.Force = r.Force || c.force
	r.IfRevision = cmp.Or(r.IfRevision, c.ifRevision)
	return value(Call(ctx, c.c, &api.WriteGray, &r))
}

// GrayDrop withdraws a canary release.
func (c Conf) GrayDrop(ctx context.Context, addr ConfAddress, name string) (ConfItem, error) {
	return value(Call(ctx, c.c, &api.DropGray, &api.GrayEndRequest{Address: addr, Name: name, IfRevision: c.ifRevision, Force: c.force}))
}

// GrayPromote publishes the content of a canary release to all clients. It fails with the code conflict if that
// would undo a later release, unless c comes from [Conf.Force].
func (c Conf) GrayPromote(ctx context.Context, addr ConfAddress, name, comment string) (ConfItem, error) {
	r := api.GrayEndRequest{Address: addr, Name: name, Comment: comment, IfRevision: c.ifRevision, Force: c.force}
	return value(Call(ctx, c.c, &api.PromoteGray, &r))
}

// Item returns an item with the content that which selects: "" or "release", "draft", "scheduled",
// "schema", "gray:NAME", or a release number. The content of a secret is omitted.
func (c Conf) Item(ctx context.Context, addr ConfAddress, which string) (ConfContent, error) {
	return value(Call(ctx, c.c, &api.GetItem, &api.ItemRequest{Address: addr, Which: which}))
}

// Reveal is like Item, but includes the content of a secret if the caller may read it.
func (c Conf) Reveal(ctx context.Context, addr ConfAddress, which string) (ConfContent, error) {
	return value(Call(ctx, c.c, &api.GetItem, &api.ItemRequest{Address: addr, Which: which, Reveal: true}))
}

// Items lists items. An empty area, group or prefix matches everything.
func (c Conf) Items(ctx context.Context, area, group, prefix string, deleted bool) ([]ConfItem, error) {
	return c.ItemsOf(ctx, ConfItems{Area: area, Group: group, Prefix: prefix, Deleted: deleted})
}

// ItemsOf is like Items, but can also select the items that have a draft, a scheduled publication or canary releases.
func (c Conf) ItemsOf(ctx context.Context, r ConfItems) ([]ConfItem, error) {
	return appendPages(ctx, c.c, []ConfItem{}, &api.ListItems, &r, &r.Page, func(l *api.ItemList) ([]ConfItem, string) {
		return l.Items, l.NextPageToken
	})
}

// Validate checks whether content could be published.
func (c Conf) Validate(ctx context.Context, r ConfValidate) (ConfValidity, error) {
	return value(Call(ctx, c.c, &api.Validate, &r))
}

// Overview counts the items of each group, and those with pending changes.
func (c Conf) Overview(ctx context.Context) (ConfOverview, error) {
	var all ConfOverview
	r := api.OverviewRequest{}
	for {
		page, err := value(Call(ctx, c.c, &api.GetOverview, &r))
		if err != nil {
			return ConfOverview{}, err
		}
		all.Counts, all.Groups = page.Counts, append(all.Groups, page.Groups...)
		if r.PageToken = page.NextPageToken; r.PageToken == "" {
			return all, nil
		}
	}
}

// historyPageSize is the maximum number of releases requested at once.
const historyPageSize = 100

// History returns up to limit releases of an item, newest first. A limit of 0 returns all.
func (c Conf) History(ctx context.Context, addr ConfAddress, limit int) ([]ConfRelease, error) {
	all := []ConfRelease{}
	r := api.HistoryRequest{Address: addr}
	for {
		if limit > 0 {
			r.Limit = min(limit-len(all), historyPageSize)
		}
		page, err := value(Call(ctx, c.c, &api.ListReleases, &r))
		if err != nil {
			return nil, err
		}
		all = append(all, page.Releases...)
		if r.PageToken = page.NextPageToken; r.PageToken == "" || (limit > 0 && len(all) >= limit) {
			return all, nil
		}
	}
}

// Diff compares two contents of an item, named as in Item.
func (c Conf) Diff(ctx context.Context, addr ConfAddress, from, to string) (ConfDiff, error) {
	return value(Call(ctx, c.c, &api.CompareContents, &api.DiffRequest{Address: addr, From: from, To: to}))
}

// Clone copies the published items of a group to another group or area.
func (c Conf) Clone(ctx context.Context, r ConfClone) (ConfOutcome, error) {
	if err := r.CheckKeys(); err != nil { // the encoding omits an empty list
		return ConfOutcome{}, err
	}

	r.Force = r.Force || c.force
	return value(Call(ctx, c.c, &api.Clone, &r))
}

// Compare compares two groups key by key.
func (c Conf) Compare(ctx context.Context, r ConfCompare) (ConfComparison, error) {
	return value(Call(ctx, c.c, &api.Compare, &r))
}

// Import atomically imports a zip file whose entries are named area/group/key. The file is sent as base64
// in one frame, so it must be smaller than three quarters of Config.MaxFrameBytes and of native.max_frame_bytes.
func (c Conf) Import(ctx context.Context, r ConfImport) (ConfOutcome, error) {
	r.Force = r.Force || c.force
	outcome, err := value(Call(ctx, c.c, &api.Import, &r))
	frameBytes := min(c.c.cfg.MaxFrameBytes, wire.DefaultLimits().MaxFrameBytes)
	if n, maxBytes := int64(len(r.Archive)), frameBytes/4*3-4096; n > maxBytes && errs.Has(err, errs.TooLarge) {
		return ConfOutcome{}, errs.New(errs.TooLarge,
			"archive: %d bytes, but at most %d fit into a request on the client port; import it in parts, or over REST", n, maxBytes).
			With(errs.Detail{Field: "archive", Value: strconv.FormatInt(n, 10), Limit: strconv.FormatInt(maxBytes, 10) + " bytes"})
	}
	return outcome, err
}

// Export calls fn for each published item, as of one revision. Each additional part that r requests
// follows its item in a separate call, with the same address. Empty fields of r match everything.
func (c Conf) Export(ctx context.Context, r ConfExport, fn func(ConfArchived) error) error {
	started := false
	m, err := Watch(ctx, c.c, &api.Export, func() *ConfExport {
		if started { // a reopened stream would start over
			return nil
		}
		started = true
		return &r
	})
	if err != nil {
		return err
	}
	defer m.Close()

	for {
		item, err := m.Next(ctx)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := fn(*item); err != nil {
			return err
		}
	}
}

// Listeners returns the subscribed clients and the version that each has. An empty area, group or key
// matches everything.
func (c Conf) Listeners(ctx context.Context, area, group, key string) ([]ConfListenerOf, error) {
	return c.ListenersOf(ctx, ConfListeners{Area: area, Group: group, Key: key})
}

// ListenersOf is like Listeners, but can also report which clients have the latest version and which get
// a canary release.
func (c Conf) ListenersOf(ctx context.Context, r ConfListeners) ([]ConfListenerOf, error) {
	return appendPages(ctx, c.c, []ConfListenerOf{}, &api.ListListeners, &r, &r.Page, func(l *api.ListenerList) ([]ConfListenerOf, string) {
		return l.Listeners, l.NextPageToken
	})
}

// PutGroup stores the settings of a group, which apply in every area.
func (c Conf) PutGroup(ctx context.Context, g ConfGroup) (ConfGroup, error) {
	return value(Call(ctx, c.c, &api.PutGroup, &g))
}

// DeleteGroup deletes the settings of a group, but not its items.
func (c Conf) DeleteGroup(ctx context.Context, name string) error {
	_, err := value(Call(ctx, c.c, &api.DeleteGroup, &api.NameRequest{Name: name}))
	return err
}

// Groups lists the groups that have settings.
func (c Conf) Groups(ctx context.Context) ([]ConfGroup, error) {
	l, err := value(Call(ctx, c.c, &api.ListGroups, &api.ListRequest{}))
	return l.Groups, err
}

// PutScope creates or replaces a scope, a rule that assigns clients to an area.
func (c Conf) PutScope(ctx context.Context, s ConfScope) (ConfScope, error) {
	return value(Call(ctx, c.c, &api.PutScope, &s))
}

// DeleteScope deletes a scope.
func (c Conf) DeleteScope(ctx context.Context, name string) error {
	_, err := value(Call(ctx, c.c, &api.DeleteScope, &api.NameRequest{Name: name}))
	return err
}

// Scopes lists the scopes in the order in which they are evaluated.
func (c Conf) Scopes(ctx context.Context) ([]ConfScope, error) {
	l, err := value(Call(ctx, c.c, &api.ListScopes, &api.ListRequest{}))
	return l.Scopes, err
}

// GetAll returns the effective configuration of a group for a client. If q.Hash matches the current
// version, the values are omitted.
func (c Conf) GetAll(ctx context.Context, q ConfQuery) (ConfEffective, error) {
	return value(Call(ctx, c.c, &api.GetEffective, &q))
}

// Get returns the effective value of one key for this client, or an error with the code not_found. An
// empty area selects the area of the client's scope.
func (c Conf) Get(ctx context.Context, area, group, key string) (ConfValue, error) {
	e, err := c.GetAll(ctx, ConfQuery{Area: area, Group: group, Key: key, Client: c.c.cfg.instanceName()})
	if err != nil {
		return ConfValue{}, err
	}
	if len(e.Values) == 0 {
		return ConfValue{}, noSuchKey(e.Area, group, key)
	}
	return ConfValue(e.Values[0]), nil
}

func noSuchKey(area, group, key string) error {
	return errs.New(errs.NotFound, "key: %s/%s has no key %q that is visible to clients", area, group, key).
		With(errs.Detail{Field: "key", Value: key})
}
