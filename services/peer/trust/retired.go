package trust

import (
	"bytes"
	"slices"

	"nekoq/services/peer/internal/table"
	"nekoq/services/state"
)

// CompareAuthorities reports whether a cluster has retired a CA between two of its states, and whether it has added one.
func CompareAuthorities(earlier, later state.Reader) (retired, added bool, _ error) {
	before, err := table.Read(earlier)
	if err != nil {
		return false, false, err
	}
	after, err := table.Read(later)
	if err != nil {
		return false, false, err
	}
	return !hasAll(after.Trust.Authorities, before.Trust.Authorities), !hasAll(before.Trust.Authorities, after.Trust.Authorities), nil
}

func hasAll(set, wanted []table.Authority) bool {
	for _, w := range wanted {
		if !slices.ContainsFunc(set, func(a table.Authority) bool { return bytes.Equal(a.Certificate, w.Certificate) }) {
			return false
		}
	}
	return true
}
