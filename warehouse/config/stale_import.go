package config

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// An imported or cloned content is stale if it stems from an older release of the item that it replaces. An export
// tells which release that is, even if its files were edited. Other contents are compared with the history.

// Limits of the history entries that an import reads.
const (
	maxReleasesPerItem   = 1000
	maxReleasesPerImport = 200_000
)

// origin is the release that an imported content stems from.
type origin struct {
	base      uint64 // 0 if there was none, or if it is no longer known
	evidence  string // the start of the warning
	uncertain bool   // the archive may be that of another cluster
}

// importReview finds what the import of one item undoes.
type importReview struct {
	view    *state.View
	row     *table.Row
	item    *api.Archived
	op      *table.Op
	history []api.Release // the latest entries, newest first

	// mayCompare is false if the caller may not read the item, since a warning would then confirm a guess.
	mayCompare bool
}

// warnOfImport adds to the steps of a batch which releases it undoes. It also gives the ops the bases of
// their drafts, scheduled and canary releases. Each item of the batch has the step with its index.
func (r staleReporter) warnOfImport(v *state.View, batch *importBatch, ops []table.Op, steps []api.Step) error {
	indexes := make(map[api.Address]int, len(steps))
	for i := range steps {
		indexes[steps[i].Address] = i
	}

	diffs := 0
	for i := range ops {
		op := &ops[i]
		row, history, err := recentHistory(v, op.Address, min(maxReleasesPerItem, maxReleasesPerImport/len(ops)))
		if err != nil {
			return err
		}

		index := indexes[op.Address]
		review := importReview{view: v, row: &row, item: &batch.items[index], op: op, history: history, mayCompare: r.mayRead(op.Address)}
		if replaced := review.replacedSinceExport(); len(replaced) > 0 {
			addWarning(&steps[index], "the item has changed since the export, and the import "+strings.Join(replaced, ", "))
		}
		if len(history) == 0 {
			continue
		}

		from, found := review.findOrigin()
		if !found || review.isCurrent(from.base) {
			continue
		}
		undoes := review.undoesChangesSince(from.base)
		hasStaleContents := op.Verb == table.DoImport || (op.Verb == table.DoDraft && undoes)
		if hasStaleContents && !from.uncertain {
			op.SetBase(from.base)
		}
		if !undoes {
			continue
		}

		leavesStaleDraft := op.Verb == table.DoDraft && op.Base() != nil && row.Release != nil
		if !leavesStaleDraft { // warnOfStaleAfter reports that
			addWarning(&steps[index], review.warning(from))
		}
		if diffs < maxStepDiffs && review.mayCompare && row.Release != nil && !row.IsSecret() {
			steps[index].Diff = review.diff(r, from.base)
			diffs++
		}
	}
	return nil
}

// recentHistory returns an item, which may be deleted, and up to limit entries of its history, newest first.
func recentHistory(v *state.View, a api.Address, limit int) (row table.Row, history []api.Release, err error) {
	row, known, err := table.GetRow(v, a)
	if err != nil || !known {
		return row, nil, err
	}
	lastSecret, err := lastSecretRelease(v, &row)
	if err != nil {
		return row, nil, err
	}

	err = table.Releases(v, row.ID, 0, func(rel api.Release) bool {
		history = append(history, asListed(rel, lastSecret))
		return len(history) < limit
	})
	return row, history, err
}

// replacedSinceExport says what the import of an outdated export does to the contents that have no history.
func (r *importReview) replacedSinceExport() (effects []string) {
	isOutdated := r.item.Created == creationOf(r.row) && r.item.AsOf < r.row.Revision
	if !isOutdated || r.row.Deleted {
		return nil
	}

	compare := func(title, storedHash string, isSame bool) {
		switch {
		case !r.mayCompare:
			effects = append(effects, "writes "+title)
		case storedHash == "":
			effects = append(effects, "brings back "+title)
		case !isSame:
			effects = append(effects, "replaces "+title)
		}
	}

	if r.op.Schema != nil {
		stored := cmp.Or(r.row.Schema, &api.Content{})
		compare("the schema", stored.Hash, *stored == *r.op.Schema)
	}
	for i := range r.op.Parts {
		if p := &r.op.Parts[i]; p.Kind != api.PartHistory {
			compare(table.TitleOf(p.Which()), r.row.PreparedHash(p.Which()), hasPart(r.row, p))
		}
	}
	return effects
}

// findOrigin tries the kinds of evidence, the strongest first.
func (r *importReview) findOrigin() (origin, bool) {
	if from, found := r.equalStaleContent(); found {
		return from, true
	}

	exported, isExport := r.exportedRelease()
	isCurrent := isExport && r.isCurrent(exported.base)
	if isExport && !exported.uncertain && !isCurrent {
		return exported, true
	}
	for i := range r.history {
		rel := &r.history[i]

		// An edit that returns to a value from before a current export is deliberate. The later releases were rolled back.
		if isCurrent && rel.Number <= exported.base {
			break
		}
		if r.hasContent(rel.Hash) {
			return origin{base: rel.Number, evidence: fmt.Sprintf("the content is that of release %d", rel.Number)}, true
		}
	}
	return exported, isExport
}

func (r *importReview) hasContent(hash string) bool {
	return r.mayCompare && r.op.Content != nil && r.op.Content.Hash == hash
}

func (r *importReview) equalStaleContent() (origin, bool) {
	for _, which := range r.row.PreparedNames() {
		if !r.hasContent(r.row.PreparedHash(which)) {
			continue
		}
		if w, isStale := staleWarning(r.view, r.row, which); isStale {
			return origin{base: w.Base, evidence: "the content is that of " + table.TitleOf(which) + ", which is stale"}, true
		}
	}
	return origin{}, false
}

// exportedRelease returns the release that was current at the export, if the archive can be an export of this item.
func (r *importReview) exportedRelease() (origin, bool) {
	item := r.item
	if item.Created != 0 && item.Created == creationOf(r.row) {
		if item.Number == 0 {
			return origin{evidence: "it was exported before its first release"}, true
		}
		isKnown := item.Number <= r.history[0].Number // a restore may have lost it
		return origin{base: item.Number, evidence: fmt.Sprintf("it was exported at release %d", item.Number)}, isKnown
	}

	// Only the revision is left for the export of an older NekoQ, and for an item that was deleted and created again.
	existed := r.row.Created.Revision <= item.AsOf
	isAnotherItem := item.Created != 0 && existed
	if item.AsOf == 0 || item.AsOf > r.view.Revision() || isAnotherItem {
		return origin{}, false
	}
	from := origin{evidence: "if the archive is from this cluster, it is out of date", uncertain: true}
	for i := range r.history {
		if rel := &r.history[i]; rel.Revision <= item.AsOf {
			from.base = rel.Number
			return from, rel.By != api.ByDelete && (item.Number == 0 || item.Number == rel.Number)
		}
	}
	return from, existed
}

// creationOf returns the Archived.Created of an item.
func creationOf(row *table.Row) uint64 { return uint64(row.Created.Time.UnixMicro()) }

// isCurrent reports whether a release is the latest, or the later ones were rolled back.
func (r *importReview) isCurrent(number uint64) bool {
	rel, ok, _ := table.GetRelease(r.view, r.row.ID, number)
	return ok && rel.Hash == r.history[0].Hash
}

// undoesChangesSince reports whether the imported content may lack a change that followed the release base.
func (r *importReview) undoesChangesSince(base uint64) bool {
	current := r.row.Release
	switch {
	case current == nil: // the item was deleted
		return true
	case r.op.Content == nil, r.hasContent(current.Hash):
		return false
	case !r.mayCompare, r.op.Content.Secret:
		return true
	}

	// The comparison with a concealed release would confirm a guess about it.
	if lastSecret, err := lastSecretRelease(r.view, r.row); err != nil || base < lastSecret {
		return true
	}

	old, before, err := releaseOf(r.view, r.row, "from", base)
	if err != nil || old.Secret || old.Type != current.Type {
		return true
	}
	_, after, err := releaseOf(r.view, r.row, "to", current.Number)
	return err != nil || !keepsChanges(before, after, r.op.Bytes)
}

// keepsChanges reports whether edited has the lines that were added between before and after, and lacks those
// that were removed. That is so for an export that is imported, edited elsewhere, and imported again.
func keepsChanges(before, after, edited []byte) bool {
	// The work stays in proportion to the size of the import.
	if len(edited) > maxWarningSourceBytes || max(len(before), len(after)) > 4*len(edited) {
		return false
	}

	counts := map[string][3]int{}
	for version, content := range [][]byte{before, after, edited} {
		for line := range bytes.Lines(content) {
			count := counts[string(line)]
			count[version]++
			counts[string(line)] = count
		}
	}

	sawChange := false // stays false if lines have only moved
	for _, count := range counts {
		inBefore, inAfter, inEdited := count[0], count[1], count[2]
		if inBefore == inAfter {
			continue
		}
		if inEdited != inAfter {
			return false
		}
		sawChange = true
	}
	return sawChange
}

func (r *importReview) warning(from origin) string {
	latest := &r.history[0]
	if latest.By == api.ByDelete {
		return from.evidence + ", so creating it undoes the deletion of the item" + authorOf(latest)
	}
	return fmt.Sprintf("%s, so publishing it undoes the changes up to release %d%s", from.evidence, latest.Number, authorOf(latest))
}

// diff returns the changes since the release base. If the history lacks it, the imported content takes its place.
func (r *importReview) diff(reporter staleReporter, base uint64) string {
	if _, isRetained, _ := table.GetRelease(r.view, r.row.ID, base); isRetained {
		return reporter.diffSince(r.view, r.row, base)
	}
	return reporter.diffFrom(r.view, r.row, "import", *r.op.Content, r.op.Bytes)
}
