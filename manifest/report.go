package manifest

import (
	"fmt"
	"slices"
	"strconv"

	"nekoq/internal/statetable"
	"nekoq/manifest/api"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
)

// Limits of a report.
const (
	maxDiffBytes = 4 << 20
	maxNotes     = 100
	maxKept      = 1000
)

// report builds the response of an apply.
type report struct {
	api.AppliedManifest
	entries   []*entry // parallel to Changes
	diffBytes int      // of the fields of all changes
}

func newReport() *report {
	return &report{AppliedManifest: api.AppliedManifest{Changes: []api.ItemChange{}}}
}

// add reports a change. One with a warning needs a confirmation.
func (r *report) add(e *entry, action string, fields []fielddiff.FieldChange, warning string) {
	fields = fielddiff.Shorten(fields)
	r.diffBytes += len(fielddiff.Text(fields))
	if r.diffBytes > maxDiffBytes {
		fields = nil
	}

	r.entries = append(r.entries, e)
	r.Changes = append(r.Changes, api.ItemChange{
		List:    e.kind.list,
		Name:    e.name,
		Action:  action,
		Fields:  fields,
		Warning: warning,
	})
}

// keep reports something that stays although the manifest does not list it.
func (r *report) keep(k *kind, name, reason string) {
	if len(r.Kept) == maxKept {
		r.notef(`more than %d things stay although the manifest does not list them; "nekoq sets list" shows the items of the set`, maxKept)
		return
	}
	r.Kept = append(r.Kept, api.KeptItem{List: k.list, Name: name, Reason: reason})
}

// addRelease reports the release of an app, unless an earlier put of its item has done so.
func (r *report) addRelease(release api.ItemRelease) {
	if !slices.ContainsFunc(r.Releases, func(other api.ItemRelease) bool { return other.Area == release.Area && other.Name == release.Name }) {
		r.Releases = append(r.Releases, release)
	}
}

// notef adds a note, unless the report has it already.
func (r *report) notef(format string, args ...any) {
	note := fmt.Sprintf(format, args...)
	if slices.Contains(r.Notes, note) {
		return
	}
	if len(r.Notes) == maxNotes {
		r.Notes[maxNotes-1] = "further notes are left out"
		return
	}
	r.Notes = append(r.Notes, note)
}

// deletions returns the deleted items by ID. The pointers are valid until the next add.
func (r *report) deletions() map[string]*api.ItemChange {
	deleted := map[string]*api.ItemChange{}
	for i, c := range r.Changes {
		if c.Action == api.Deleted {
			deleted[c.ID()] = &r.Changes[i]
		}
	}
	return deleted
}

// checkConfirmed fails if a change has a warning that the request does not confirm.
func (r *report) checkConfirmed(req *api.ApplyManifestRequest) error {
	if req.Force || req.DryRun {
		return nil
	}

	confirmed := map[string]bool{}
	for _, id := range req.Confirmed {
		confirmed[id] = true
	}
	var first api.ItemChange
	var missing []string
	for _, c := range r.Changes {
		if c.Warning == "" || confirmed[c.ID()] {
			continue
		}
		if len(missing) == 0 {
			first = c
		}
		missing = append(missing, strconv.Quote(c.ID()))
	}
	if len(missing) == 0 {
		return nil
	}

	// Released clients recognize this error by its field.
	wayOut := "review a dry run, and list " + statetable.Abridge(missing) + " in confirmed (nekoq apply --confirm)"
	return errs.New(errs.FailedPrecond, "%s needs a confirmation for %s %q: %s; nothing was changed", activity(first.Action), first.List, first.Name, first.Warning).
		With(errs.Detail{Field: "force", Help: wayOut})
}

func activity(action string) string {
	if action == api.Deleted {
		return "pruning"
	}
	return "applying"
}

// appendWarning adds a reason to a warning, which may be empty.
func appendWarning(warning, reason string) string {
	if warning == "" {
		return reason
	}
	return warning + "; " + reason
}
