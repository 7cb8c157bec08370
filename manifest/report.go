package manifest

import (
	"fmt"
	"slices"

	"nekoq/manifest/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
)

func (p *plan) report(e *entry, action string, fields []fielddiff.FieldChange, warning string) {
	if p.diffBytes += len(fielddiff.Text(fielddiff.Shorten(fields))); p.diffBytes > maxDiffBytes {
		fields = nil
	}
	p.out.Changes = append(p.out.Changes, api.ItemChange{List: e.kind.list, Name: e.name, Action: action, Fields: fields, Warning: warning})
}

func (p *plan) notef(format string, args ...any) {
	switch note := fmt.Sprintf(format, args...); {
	case slices.Contains(p.out.Notes, note):
	case len(p.out.Notes) < maxNotes:
		p.out.Notes = append(p.out.Notes, note)
	default:
		p.out.Notes[maxNotes-1] = "further notes are left out"
	}
}

func (p *plan) checkConfirmed() error {
	slices.Sort(p.req.Confirmed)
	for _, c := range p.out.Changes {
		if _, confirmed := slices.BinarySearch(p.req.Confirmed, c.ID()); c.Warning != "" && !confirmed && !p.req.Force && !p.req.DryRun {
			return errs.New(errs.FailedPrecond, "pruning needs a confirmation for %s %q: %s; nothing was changed", c.List, c.Name, c.Warning).
				With(errs.Detail{Field: "force", Help: "review a dry run, and set force (nekoq apply --prune --yes)"})
		}
	}
	return nil
}
