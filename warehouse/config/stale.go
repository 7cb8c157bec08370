package config

import (
	"context"
	"fmt"
	"strconv"

	"nekoq/services/auth"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// A draft, a scheduled release or a canary release is stale if a release with other content has followed the one
// that it was prepared from. Publishing it is allowed, since a rollback restores what it undoes, but it causes a warning.

const whichDraft = "draft"

// preparedContent is a content that waits for its publication.
type preparedContent struct {
	api.Content
	title string
	base  uint64
}

// preparedOf returns the content that which names. ok is false if there is none, or its history cannot be read.
func preparedOf(v *state.View, row *table.Row, which string) (p preparedContent, ok bool) {
	if which == whichDraft && row.Draft != nil {
		return preparedContent{row.Draft.Content, "the draft", row.Draft.Base}, true
	}
	if which == table.WhichScheduled && row.Scheduled != nil {
		base, err := table.BaseOf(v, row, which, row.Scheduled.Stamp)
		return preparedContent{row.Scheduled.Content, "the scheduled release", base}, err == nil
	}
	for i := range row.Gray {
		if g := &row.Gray[i]; which == table.WhichCanary(g.Name) {
			base, err := table.BaseOf(v, row, which, g.Stamp)
			return preparedContent{g.Content, "the canary release " + g.Name, base}, err == nil
		}
	}
	return p, false
}

// staleWarning reports whether the content that which names is stale. The warning has no diff.
func staleWarning(v *state.View, row *table.Row, which string) (api.StaleWarning, bool) {
	latest := row.Release
	p, ok := preparedOf(v, row, which)
	if !ok || latest == nil || latest.Number == p.base || latest.Hash == p.Hash {
		return api.StaleWarning{}, false
	}
	if base, ok, _ := table.GetRelease(v, row.ID, p.base); ok && base.Hash == latest.Hash {
		return api.StaleWarning{}, false // the later releases were rolled back
	}

	from := "an older state"
	if p.base != 0 {
		from = "release " + strconv.FormatUint(p.base, 10)
	}
	by := "by " + latest.Actor
	if latest.Comment != "" {
		by += ", " + strconv.Quote(latest.Comment)
	}
	message := fmt.Sprintf("%s is stale: it was prepared from %s, so publishing it undoes the changes up to release %d (%s)",
		p.title, from, latest.Number, by)
	return api.StaleWarning{Which: which, Base: p.base, Latest: latest.Number, Message: message}, true
}

// asPublished turns the warning about a stale content into that about the release that it becomes.
func asPublished(w api.StaleWarning) api.StaleWarning {
	w.Which = "release"
	w.Message += fmt.Sprintf("; it is now published, and a rollback to release %d restores them", w.Latest)
	return w
}

// staleReporter builds the warnings for one caller.
type staleReporter struct {
	ctx     context.Context
	service *Service
}

// warningOf is staleWarning with a diff.
func (r staleReporter) warningOf(v *state.View, row *table.Row, which string) (api.StaleWarning, bool) {
	w, isStale := staleWarning(v, row, which)
	if isStale && r.mayRead(row.Address) {
		w.Diff = r.diffSince(v, row, w.Base)
	}
	return w, isStale
}

// warningsOf returns the warnings about all stale contents of an item.
func (r staleReporter) warningsOf(v *state.View, row *table.Row) (warnings []api.StaleWarning) {
	contents := []string{whichDraft, table.WhichScheduled}
	for i := range row.Gray {
		contents = append(contents, table.WhichCanary(row.Gray[i].Name))
	}
	for _, which := range contents {
		if w, isStale := r.warningOf(v, row, which); isStale {
			warnings = append(warnings, w)
		}
	}
	return warnings
}

// afterWrite returns the warnings about an item that has just been written. The write has taken effect, so it cannot fail.
func (r staleReporter) afterWrite(item *api.Item) []api.StaleWarning {
	hasPrepared := item.Draft != nil || item.Scheduled != nil || len(item.Gray) > 0
	if !hasPrepared || replica.DraftOf(r.ctx) != nil {
		return nil
	}

	v, err := r.service.view(r.ctx, true /* stale */)
	if err != nil {
		return nil
	}
	defer v.Release()

	row, ok := indexOf(v).Item(item.Address)
	if !ok {
		return nil
	}
	return r.warningsOf(v, row)
}

// beforePublishing returns the warning about the stale content that an op publishes at once.
func (r staleReporter) beforePublishing(v *state.View, row *table.Row, op *table.Op) []api.StaleWarning {
	var which string
	switch op.Verb {
	case table.DoPublish:
		which = whichDraft
	case table.DoGrayPromote:
		which = table.WhichCanary(op.Gray)
	default:
		return nil
	}

	if w, isStale := r.warningOf(v, row, which); isStale {
		return []api.StaleWarning{asPublished(w)}
	}
	return nil
}

func (r staleReporter) mayRead(a api.Address) bool {
	for _, need := range api.GetItem.Needs(&api.ItemRequest{Address: a}) {
		if r.service.auth.Allow(r.ctx, auth.FromContext(r.ctx), need.Action, need.Resource) != nil {
			return false
		}
	}
	return true
}

// Limits of the diff in a warning, and of the two contents that it compares.
const (
	maxWarningDiffBytes   = 16 << 10
	maxWarningSourceBytes = 256 << 10
)

// diffSince returns the changes from the release base to the current one, or "" if they cannot be shown.
func (r staleReporter) diffSince(v *state.View, row *table.Row, base uint64) string {
	to, toBytes, err := releaseOf(v, row, "to", row.Release.Number)
	if err != nil {
		return ""
	}
	var from api.Content
	var fromBytes []byte
	if base != 0 {
		from, fromBytes, err = releaseOf(v, row, "from", base)
	}
	if err != nil || from.Secret || to.Secret || len(fromBytes)+len(toBytes) > maxWarningSourceBytes {
		return ""
	}

	nameAt := func(number uint64) string { return row.Path() + "@" + strconv.FormatUint(number, 10) }
	diff, err := unifiedDiff(r.ctx, nameAt(base), nameAt(row.Release.Number), from.Type, to.Type, fromBytes, toBytes)
	if err != nil || len(diff) > maxWarningDiffBytes {
		return ""
	}
	return diff
}
