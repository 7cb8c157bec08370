package accesstable

import (
	"nekoq/internal/resume"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// resumeRevision advances the auth revision past those of the lost state. Logins carry the revision at which they
// began, so a new password would otherwise not end a login from after the backup.
func resumeRevision(tx *state.Tx, r *state.Restoration) error {
	m, err := ReadMeta(tx)
	if err != nil || r.Lossless {
		return err
	}
	if !m.Enabled && m.Revision == FirstRevision {
		return nil // the state has no key that could have signed a login
	}

	reached, err := statetable.Furthest(tx, r, func(s state.Reader) (uint64, error) {
		meta, err := ReadMeta(s)
		return meta.Revision, err
	})
	if err != nil {
		return err
	}
	m.Revision = resume.Revision(reached.Value, reached.Time, r.Now)
	tx.Put(Meta, MetaKey, record.Encode(&m))
	return nil
}
