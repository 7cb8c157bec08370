package upload

import (
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
)

// survey is what a check has found in the store.
type survey struct {
	intact    backuprepo.Catalog       // the usable objects that are not known to be of another history
	manifests map[string]*api.Manifest // of the full backups in intact, by name, as far as they were read
	unusable  []backuprepo.Base        // stored, but not in intact
	lastLost  backuprepo.Base          // the newest full backup that is missing or unusable
	logEnd    uint64                   // the last index that the stored log has ever had
	hasLog    bool                     // this leader uploads the log
	forks     backuprepo.Forks
	foreignAt time.Time // when the last object of another history was found

	finishedAt time.Time // zero before the first check
	checkedAt  time.Time // of the part that was listed longest ago
}

// restorable returns the objects from which a restore gives this cluster's state.
func (s *survey) restorable() backuprepo.Catalog { return s.intact.Without(s.forks) }

// hasGap reports whether the newest usable full backup and the log do not lead to all that was uploaded.
func (s *survey) hasGap() bool {
	c := s.restorable()
	if c.HasGap() {
		return true
	}
	newest := c.Newest()
	return s.hasLog && s.logEnd > 0 && !c.Runs.Cover(newest.Index+1, max(s.logEnd, newest.Index))
}

// uploads is what a leader has stored since a check began.
type uploads struct {
	bases []uploadedBase
	runs  backuprepo.Runs
}

type uploadedBase struct {
	backuprepo.Base
	manifest *api.Manifest
}

// addTo returns the survey as it is with the uploads.
func (u uploads) addTo(s survey) survey {
	s.intact.Runs = joinRuns(s.intact.Runs, u.runs)
	s.logEnd = max(s.logEnd, u.runs.End())
	for _, b := range u.bases {
		if !slices.ContainsFunc(s.intact.Bases, func(known backuprepo.Base) bool { return known.Name() == b.Name() }) {
			s.intact.Bases = append(slices.Clip(s.intact.Bases), b.Base)
		}
		manifests := map[string]*api.Manifest{}
		maps.Copy(manifests, s.manifests) // earlier copies of the survey are still read
		manifests[b.Name()] = b.manifest
		s.manifests = manifests
	}
	return s
}

// catalog is the last survey of the store, with what this leader has uploaded since. It is safe for concurrent use.
type catalog struct {
	mu       sync.Mutex
	known    survey
	recent   uploads
	firstOwn uint64 // the index of the first object that this term has stored, or 0
}

// survey returns a copy that the caller must not modify.
func (c *catalog) survey() survey {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.known
}

func (c *catalog) get() backuprepo.Catalog {
	s := c.survey()
	return s.restorable()
}

func (c *catalog) addSegment(s backuprepo.Segment) {
	c.add(uploads{runs: backuprepo.Runs{s}}, s.Last)
}

func (c *catalog) addBase(b backuprepo.Base, m *api.Manifest) {
	c.add(uploads{bases: []uploadedBase{{b, m}}}, b.Index)
}

func (c *catalog) add(u uploads, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = u.addTo(c.known)
	c.recent.bases = append(c.recent.bases, u.bases...)
	c.recent.runs = joinRuns(c.recent.runs, u.runs)
	if c.firstOwn == 0 {
		c.firstOwn = index
	}
}

// firstUpload returns the index of the first object that this term has stored, or 0.
func (c *catalog) firstUpload() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.firstOwn
}

// dropBase stops offering a full backup that is being deleted.
func (c *catalog) dropBase(b backuprepo.Base) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isDropped := func(other backuprepo.Base) bool { return other.Name() == b.Name() }
	c.known.intact.Bases = slices.DeleteFunc(slices.Clone(c.known.intact.Bases), isDropped)
	c.known.unusable = slices.DeleteFunc(slices.Clone(c.known.unusable), isDropped)
}

// beginCheck returns what a listing that begins now must have.
func (c *catalog) beginCheck() survey {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent = uploads{}
	return c.known
}

// finishCheck replaces the survey. The listing may have missed what was uploaded meanwhile.
func (c *catalog) finishCheck(s survey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = c.recent.addTo(s)
}

// describe fills in what can be restored. It offers no periods unless the survey is current.
func (s *survey) describe(out *api.Status, isCurrent bool) {
	c := s.restorable()
	for _, b := range c.Bases {
		if !b.Incomplete {
			out.LastFull = &b.Time
		}
	}
	if s.finishedAt.IsZero() {
		return
	}

	out.CheckedAt = new(s.checkedAt.UTC().Truncate(time.Millisecond))
	out.Gap = len(c.Bases) > 0 && s.hasGap()
	if isCurrent {
		out.Periods = c.Periods()
	}
	if isCurrent && len(c.Bases) > 0 {
		out.Streams, _ = s.searchStreams(c.Bases)
	}
}
