package api

import (
	"errors"
	"fmt"
	"strings"

	"nekoq/services/errs"
)

// Omissions describes what a backup should contain but lacks. It is empty for a complete backup.
// Streams that were excluded on request are no omission.
func (m *Manifest) Omissions() (all []string) {
	if len(m.LeftOut) > 0 {
		all = append(all, "streams of which no node responded: "+firstNames(m.LeftOut))
	}
	if len(m.LeftOutPackages) > 0 {
		all = append(all, "packages of which no intact copy could be reached: "+firstNames(m.LeftOutPackages))
	}
	return append(all, m.LeftOutOther...)
}

func firstNames(names []string) string {
	const maxNames = 10
	if len(names) <= maxNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
}

const allowIncomplete = "allow_incomplete"

// CheckComplete returns an error that names the omissions, or nil if there are none.
func (m *Manifest) CheckComplete() error {
	omissions := m.Omissions()
	if len(omissions) == 0 {
		return nil
	}
	return errs.New(errs.FailedPrecond, "the backup is incomplete: it lacks %s; to accept that, use --allow-incomplete (%s), or for a schedule or a handover, set backup.%[2]s",
		strings.Join(omissions, "; and "), allowIncomplete).
		With(errs.Detail{Field: allowIncomplete, Value: "false"})
}

// IsIncomplete reports whether a backup was rejected because it is incomplete.
func IsIncomplete(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && e.Code == errs.FailedPrecond && len(e.Details) > 0 && e.Details[0].Field == allowIncomplete
}
