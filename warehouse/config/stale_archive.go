package config

import (
	"bytes"

	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// staleBase returns the ArchivedPart.Base of the content that which names. It is nil unless the content is
// stale, so that older releases can import other archives.
func staleBase(v state.Reader, row *table.Row, which string) *uint64 {
	if w, isStale := staleWarning(v, row, which); isStale {
		return &w.Base
	}
	return nil
}

// archivedBase returns the base of a part that may be older than the item's release. The export of an older
// NekoQ does not state it, but the times of its history may tell.
func archivedBase(item *api.Archived, p *api.ArchivedPart) (base uint64, isStale bool) {
	switch {
	case p.Kind == api.PartHistory:
		return 0, false
	case p.Base != nil:
		return *p.Base, true
	case p.Time.IsZero():
		return 0, false
	}

	var from, latest *api.ArchivedPart
	for i := range item.Parts {
		if release := &item.Parts[i]; release.Kind == api.PartHistory {
			latest = release
			if !release.Time.After(p.Time) {
				from = release
			}
		}
	}

	switch {
	case from == latest, bytes.Equal(latest.Bytes, p.Bytes):
		return 0, false
	case from == nil:
		return 0, true
	}
	return from.Number, !bytes.Equal(from.Bytes, latest.Bytes)
}
