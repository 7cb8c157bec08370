package table

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/resume"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// An agent tells releases apart by their numbers, and may run one that a restore has lost. App.Latest names an
// existing release and cannot jump, so the restore leaves a row that makes each app's next release jump.

var lastRestoreKey = []byte("last")

// skippedReleases is the row of AppRestores.
type skippedReleases struct {
	Revision uint64 // of the restore; apps that are created later start at release 1
	Through  uint64 // the last release number that is skipped
}

// Fields is the stored form.
func (s *skippedReleases) Fields(c *record.Codec) {
	c.Uint(&s.Revision)
	c.Uint(&s.Through)
}

// skipReleases chooses one number for all apps, because an app does not record when it was created.
func skipReleases(tx *state.Tx, r *state.Restoration) error {
	if r.Lossless || !statetable.Any(tx, Apps, nil, nil) {
		return nil
	}

	reached, err := statetable.Furthest(tx, r, highestRelease)
	if err != nil {
		return err
	}

	through, ok := resume.Serial(reached.Value, reached.Time, r.Now)
	if !ok {
		r.Warnf("the release numbers of apps have no room to jump, and may repeat")
	}
	tx.Put(AppRestores, lastRestoreKey, record.Encode(&skippedReleases{Revision: tx.Next(), Through: through}))
	return nil
}

// highestRelease returns the highest number that a release of any app has, or that a restore has skipped.
func highestRelease(s state.Reader) (uint64, error) {
	skipped, _, err := statetable.Read[skippedReleases](s, AppRestores, lastRestoreKey)
	if err != nil {
		return 0, err
	}

	highest := skipped.Through
	err = statetable.Each(s, Apps, nil, nil, func(app *App) { highest = max(highest, app.Latest) })
	return highest, err
}

// lastSkippedRelease returns the number that the next release of an app must exceed because of a restore, or 0.
func lastSkippedRelease(tx *state.Tx, app *App) (uint64, error) {
	if !tx.AtLeastVersion(clusterversion.ResumedCounters) {
		return 0, nil
	}
	skipped, _, err := statetable.Read[skippedReleases](tx, AppRestores, lastRestoreKey)
	if err != nil || app.Incarnation > skipped.Revision {
		return 0, err
	}
	return skipped.Through, nil
}
