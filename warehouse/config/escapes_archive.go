package config

import (
	"cmp"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// An exported content keeps its flag Escapes. As a new content, it would escape a second time the values that were
// escaped by hand, and the copy would serve other values than its source.

// archivedEscapes returns the flag of a content as an export states it.
func archivedEscapes(c *api.Content) *bool {
	if !c.Escapes {
		return nil
	}
	return new(true)
}

// completeEscapes sets the flags that the export of an item has left out.
func completeEscapes(item *api.Archived) {
	item.Escapes = cmp.Or(item.Escapes, new(false))
	for i := range item.Parts {
		item.Parts[i].Escapes = cmp.Or(item.Parts[i].Escapes, new(false))
	}
}

// prepareEscapes rejects the flags that the cluster cannot store yet. It drops that of an edited file, whose content is new.
func prepareEscapes(v *state.View, items []api.Archived) error {
	for i := range items {
		item := &items[i]
		if v.ClusterVersion() < clusterversion.EscapedReferences && hasEscapes(item) {
			return itemError(item, state.ErrVersionTooOld("escaped references", clusterversion.EscapedReferences, v.ClusterVersion()))
		}

		edited, err := isEditedExport(v, item)
		if err != nil {
			return err
		}
		if edited {
			item.Escapes = nil
		}
	}
	return nil
}

func hasEscapes(item *api.Archived) bool {
	isSet := func(flag *bool) bool { return flag != nil && *flag }
	return isSet(item.Escapes) || slices.ContainsFunc(item.Parts, func(p api.ArchivedPart) bool { return isSet(p.Escapes) })
}

// isEditedExport reports whether an item differs from the release that was exported. Only the item's own history tells that.
func isEditedExport(v *state.View, item *api.Archived) (bool, error) {
	row, exists := indexOf(v).Item(item.Address)
	if !exists || item.Created != creationOf(row) {
		return false, nil
	}
	exported, isRetained, err := table.GetRelease(v, row.ID, item.Number)
	return isRetained && exported.Hash != hashOf(item.Type, item.Bytes), err
}

// importedEscapes is escapesOf for a content from an archive. archived is nil for a new content.
func importedEscapes(v *state.View, row *table.Row, c *api.Content, b []byte, archived *bool) bool {
	if archived == nil {
		return escapesOf(v, row, c, b)
	}
	return *archived && needsEscapes(c.Type, b)
}
