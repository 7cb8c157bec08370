package manifest

import (
	"slices"
	"strconv"
	"strings"

	"nekoq/services/operation"
	config "nekoq/warehouse/config/api"
)

// maxComparedReleases limits the history that is read for each changed configuration item.
const maxComparedReleases = 32

// noteOlderContent adds a note if the release that the plan has just added to an item repeats an older one, as
// when an unchanged file overwrites a hotfix.
func noteOlderContent(p *plan, item *config.Item) {
	isPublishedCopy := func(w config.StaleWarning) bool { return w.Which == "release" }
	if item.Release.Number == 1 || item.Release.Secret || slices.ContainsFunc(item.Warnings, isPublishedCopy) {
		return
	}

	// A caller who may not read the history gets no note, which would confirm a guess.
	history, err := call(p.draft, &config.ListReleases, &config.HistoryRequest{
		Address: item.Address,
		Page:    operation.Page{Limit: maxComparedReleases},
	})
	if err != nil || len(history.Releases) < 3 {
		return
	}

	replaced := history.Releases[1]
	older := history.Releases[2:]
	i := slices.IndexFunc(older, func(r config.Release) bool { return r.Hash == item.Release.Hash })
	switch {
	case i < 0:
	case replaced.By == config.ByDelete:
		p.report.notef("config %s: the content is that of release %d, so applying it undoes the deletion of the item (by %s)",
			item.Path(), older[i].Number, replaced.Actor)
	default:
		p.report.notef("config %s: the content is that of release %d, so applying it undoes the changes up to release %d (by %s)%s",
			item.Path(), older[i].Number, replaced.Number, replaced.Actor, undoneChanges(p, item.Address, &older[i], &replaced))
	}
}

// Limits of the diff in a note, and of the two contents that it compares.
const (
	maxNoteDiffBytes   = 16 << 10
	maxNoteSourceBytes = 256 << 10
)

// undoneChanges returns the lines of a note that show the changes between two releases, or "" if they cannot be shown.
func undoneChanges(p *plan, address config.Address, from, to *config.Release) string {
	if to.Secret || from.Size+to.Size > maxNoteSourceBytes || len(p.report.Notes) == maxNotes {
		return ""
	}

	diff, err := call(p.draft, &config.CompareContents, &config.DiffRequest{
		Address: address,
		From:    strconv.FormatUint(from.Number, 10),
		To:      strconv.FormatUint(to.Number, 10),
	})
	if err != nil || len(diff.Unified) > maxNoteDiffBytes {
		return ""
	}
	return ":\n" + strings.TrimSuffix(diff.Unified, "\n")
}
