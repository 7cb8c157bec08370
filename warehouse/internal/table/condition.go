package table

import "nekoq/warehouse/api"

// CheckRevision returns a mismatch error unless want is AnyRevision or equals have, the key's mod
// revision. 0 means that the key does not exist.
func CheckRevision(want, have uint64) error {
	if want == AnyRevision || want == have {
		return nil
	}
	return api.Mismatch(want, have)
}
