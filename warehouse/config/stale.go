package config

import (
	"context"
	"fmt"
	"strconv"

	"nekoq/services/auth"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// A draft, a scheduled release or a canary release is stale if a release with other content has followed the one
// that it was prepared from. The applier publishes it only with force. The warnings here show what that undoes.

// staleWarning reports whether the content that which names is stale. The warning has no diff.
func staleWarning(v state.Reader, row *table.Row, which string) (api.StaleWarning, bool) {
	base, isStale, err := table.StaleBase(v, row, which)
	if err != nil || !isStale {
		return api.StaleWarning{}, false
	}

	latest := row.Release
	from := "an older state"
	if base != 0 {
		from = "release " + strconv.FormatUint(base, 10)
	}
	message := fmt.Sprintf("%s is stale: it was prepared from %s, so publishing it undoes the changes up to release %d%s",
		table.TitleOf(which), from, latest.Number, authorOf(latest))
	return api.StaleWarning{Which: which, Base: base, Latest: latest.Number, Message: message}, true
}

// authorOf returns the end of a warning: who made a release, and why.
func authorOf(rel *api.Release) string {
	switch {
	case rel.Actor == "": // the release of a preview
		return ""
	case rel.Comment == "":
		return fmt.Sprintf(" (by %s)", rel.Actor)
	}
	return fmt.Sprintf(" (by %s, %q)", rel.Actor, rel.Comment)
}

// staleWarnings returns the warnings about all stale contents of an item, without diffs.
func staleWarnings(v state.Reader, row *table.Row) (warnings []api.StaleWarning) {
	for _, which := range row.PreparedNames() {
		if w, isStale := staleWarning(v, row, which); isStale {
			warnings = append(warnings, w)
		}
	}
	return warnings
}

// listed returns an item as lists show it.
func listed(v state.Reader, row *table.Row) api.Item {
	item := row.Item
	item.Warnings = staleWarnings(v, row)
	return item
}

// warnOfStaleAfter adds to the steps of a batch which contents are stale once its ops are applied.
func warnOfStaleAfter(v *state.View, ops []table.Op, steps []api.Step) {
	after := table.NewPreview(v)
	for _, o := range ops {
		if o.Verb != table.DoSchedule { // it publishes nothing yet
			_ = after.Apply(o) // the write reports the error
		}
	}

	for i := range steps {
		if row := after.Rows[steps[i].Address]; row != nil {
			for _, w := range staleWarnings(after, row) {
				addWarning(&steps[i], w.Message)
			}
		}
	}
}

func addWarning(step *api.Step, warning string) {
	if step.Warning != "" {
		step.Warning += "; "
	}
	step.Warning += warning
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
func (r staleReporter) warningsOf(v *state.View, row *table.Row) []api.StaleWarning {
	warnings := staleWarnings(v, row)
	if len(warnings) == 0 || !r.mayRead(row.Address) {
		return warnings
	}
	for i := range warnings {
		warnings[i].Diff = r.diffSince(v, row, warnings[i].Base)
	}
	return warnings
}

// afterWrite returns the warnings about an item that has just been written. The write has taken effect, so it cannot fail.
func (r staleReporter) afterWrite(item *api.Item) []api.StaleWarning {
	hasPrepared := item.Draft != nil || item.Scheduled != nil || len(item.Gray) > 0
	if !hasPrepared {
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
		which = table.WhichDraft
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

// beforePublishingCopy is beforePublishing for an op with its own content, which may equal a stale one.
func (r staleReporter) beforePublishingCopy(op *table.Op) []api.StaleWarning {
	if op.Verb != table.DoPublish {
		return nil
	}
	v, err := r.service.view(r.ctx, true /* stale */)
	if err != nil {
		return nil // the write reports the error
	}
	defer v.Release()

	row, ok := indexOf(v).Item(op.Address)
	if !ok {
		return nil
	}
	for _, which := range row.PreparedNames() {
		if p, _, err := table.PreparedOf(v, row, which); err != nil || p.Hash != op.Content.Hash {
			continue
		}
		if w, isStale := r.warningOf(v, row, which); isStale {
			return []api.StaleWarning{asPublished(w)}
		}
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
	if base == 0 {
		return r.diffFrom(v, row, "0", api.Content{}, nil)
	}
	which := strconv.FormatUint(base, 10)
	from, fromBytes, err := r.service.readableContentOf(v, row, "from", which)
	if err != nil {
		return ""
	}
	return r.diffFrom(v, row, which, from, fromBytes)
}

// diffFrom is diffSince for any content. label names it in the head of the diff.
func (r staleReporter) diffFrom(v *state.View, row *table.Row, label string, from api.Content, fromBytes []byte) string {
	to, toBytes, err := releaseOf(v, row, "to", row.Release.Number)
	if err != nil || from.Secret || to.Secret || len(fromBytes)+len(toBytes) > maxWarningSourceBytes {
		return ""
	}

	fromName := row.Path() + "@" + label
	toName := row.Path() + "@" + strconv.FormatUint(row.Release.Number, 10)
	diff, err := unifiedDiff(r.ctx, fromName, toName, from.Type, to.Type, fromBytes, toBytes)
	if err != nil || len(diff) > maxWarningDiffBytes {
		return ""
	}
	return diff
}
