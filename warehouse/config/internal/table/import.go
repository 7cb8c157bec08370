package table

import (
	"slices"
	"strconv"
	"time"

	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/warehouse/config/api"
)

// Part is an additional content of an imported item: a history entry, a draft, a scheduled release or a
// canary release.
type Part struct {
	Kind     string       // as in api.ArchivedPart, or partBase
	Content  *api.Content // nil for a history entry that records a deletion
	Release  *api.Release // a history entry; for a stale part, only the Number of its base in the archive
	Name     string       // canary releases only
	Priority int          // canary releases only
	Rule     *api.Rule    // canary releases only
	At       *time.Time   // scheduled releases only
	Comment  string
	Bytes    []byte
}

// importItem writes an item from an archive: first its history, if the item has none yet, then the
// published content, and then the other parts and the settings.
func (w *writer) importItem(o *Op, row *Row) error {
	restored := row.LastRelease == 0 && w.restoreHistory(o, row)
	bases, err := w.importedBases(o, row, restored)
	if err != nil {
		return err
	}
	if o.Content != nil && !(restored && w.restoreCurrentRelease(o, row)) {
		w.addRelease(row, api.Release{Content: *o.Content, By: api.ByImport}, o.Bytes)
	}

	for i := range o.Parts {
		p := &o.Parts[i]
		partOp := Op{
			Address:  o.Address,
			Content:  p.Content,
			Bytes:    p.Bytes,
			Comment:  p.Comment,
			At:       p.At,
			Gray:     p.Name,
			Priority: &p.Priority,
			Rule:     p.Rule,
		}
		w.stamp.Comment = p.Comment
		switch p.Kind {
		case api.PartHistory, partBase:
		case api.PartDraft:
			err = w.saveDraft(&partOp, row)
		case api.PartScheduled:
			err = w.schedule(&partOp, row)
		case api.PartGray:
			err = w.putCanary(&partOp, row)
		default:
			err = errs.Damaged("a configuration command", "unknown part %q", p.Kind)
		}
		if err != nil {
			return err
		}
		w.setImportedBase(row, p, bases[i])
	}
	return w.updateSettings(o, row)
}

// restoreHistory writes the archived releases with their original numbers, actors and times. It reports
// whether there were any.
func (w *writer) restoreHistory(o *Op, row *Row) bool {
	for i := range o.Parts {
		p := &o.Parts[i]
		if p.Kind != api.PartHistory {
			continue
		}

		rel := *p.Release
		rel.Revision = w.stamp.Revision
		rel.Imported = true
		if p.Content != nil {
			rel.Content = *p.Content
			w.put(Contents, ReleaseKey(row.ID, rel.Number), p.Bytes)
		}
		w.put(History, historyKey(row.ID, rel.Number), record.Encode((*Release)(&rel)))
		row.LastRelease = max(row.LastRelease, rel.Number)
	}
	return row.LastRelease > 0
}

// restoreCurrentRelease makes the restored release o.Number the published one. It reports false if the
// history has no such release with the op's content.
func (w *writer) restoreCurrentRelease(o *Op, row *Row) bool {
	i := slices.IndexFunc(o.Parts, func(p Part) bool {
		return p.Kind == api.PartHistory && p.Content != nil && p.Release.Number == o.Number && *p.Content == *o.Content
	})
	if i < 0 {
		return false
	}
	rel := *o.Parts[i].Release
	rel.Content = *o.Content
	rel.Revision = w.stamp.Revision
	rel.Imported = true
	row.Release = &rel
	return true
}

// CheckImport returns the error that the applier would return for importing o over row, so that an import
// can be rejected before it is proposed.
func CheckImport(o *Op, row *Row) error {
	if row.ReadOnly {
		return errReadOnly(o)
	}

	scheduled := row.Scheduled != nil
	canaries := len(row.Gray)
	for i := range o.Parts {
		switch p := &o.Parts[i]; p.Kind {
		case api.PartScheduled:
			scheduled = true
		case api.PartGray:
			if slices.ContainsFunc(row.Gray, func(g api.Gray) bool { return g.Name == p.Name }) {
				continue
			}
			if canaries++; canaries > api.MaxGray {
				return errTooManyCanaries(&Op{Address: o.Address, Gray: p.Name}, api.MaxGray)
			}
		}
	}

	if scheduled && o.ReadOnly != nil && *o.ReadOnly {
		return errReadOnlyWithSchedule(o)
	}
	return nil
}

func errReadOnly(o *Op) error {
	return errs.New(errs.FailedPrecond, "key: item %s is read-only; clear read_only first", o.Path()).
		With(errs.Detail{Field: "read_only", Value: "true", Limit: "false"})
}

func errReadOnlyWithSchedule(o *Op) error {
	return errs.New(errs.Conflict, "read_only: item %s has a scheduled release; cancel it first", o.Path()).
		With(errs.Detail{Field: "read_only", Value: "true", Limit: "an item without a scheduled release"})
}

// checkImportParts rejects an import whose parts lack required fields. The service never proposes such an op.
func checkImportParts(o *Op) error {
	for i := range o.Parts {
		p := &o.Parts[i]
		var incomplete bool
		switch p.Kind {
		case api.PartHistory, partBase:
			incomplete = p.Release == nil
		case api.PartScheduled:
			incomplete = p.Content == nil || p.At == nil
		case api.PartGray:
			incomplete = p.Content == nil || p.Rule == nil
		default:
			incomplete = p.Content == nil
		}
		if incomplete {
			return errs.Damaged("a configuration command", "part %d of %s is incomplete", i, o.Path())
		}
	}
	return nil
}

func errTooManyCanaries(o *Op, count int) error {
	return errs.New(errs.Exhausted, "item %s has reached the limit of %d canary releases; promote or delete one", o.Path(), count).
		With(errs.Detail{Field: "gray", Value: o.Gray, Limit: strconv.Itoa(api.MaxGray)})
}
