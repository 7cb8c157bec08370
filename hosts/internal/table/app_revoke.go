package table

import (
	"nekoq/services/auth"
	"nekoq/services/record"
	"nekoq/services/state"
)

// RevokeFromRelease replaces Release.Revoked.
type RevokeFromRelease struct {
	Key      string
	Revision uint64 // the app must still have this revision
	Release  uint64
	Revoked  []auth.Demand
}

// Fields is the stored form.
func (p *RevokeFromRelease) Fields(c *record.Codec) {
	c.String(&p.Key)
	c.Uint(&p.Revision)
	c.Uint(&p.Release)
	record.List(c, &p.Revoked, demandFields)
}

func applyRevoke(tx *state.Tx, p RevokeFromRelease) ([]byte, error) {
	app, err := getAppAt(tx, p.Key, p.Revision)
	if err != nil {
		return nil, err
	}
	release, err := GetRelease(tx, app.Key, p.Release)
	if err != nil {
		return nil, err
	}

	release.Revoked = p.Revoked
	putRelease(tx, app.Key, release)
	putApp(tx, app)
	return nil, nil
}
