package recovery

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"math"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/state"
)

// replayer brings a state forward with a cluster's full backups and log.
type replayer struct {
	*Tool
	repo    *backuprepo.Repo
	machine *state.Machine

	moment     time.Time // the state has every write that was acknowledged before it
	newestBase string    // the newest full backup that the log has named
	onSegment  func(backuprepo.Segment)

	loaded streamSet // of the full backup that loadAny has used

	spool     *spool            // nil discards the changes of event logs
	eventLogs *EventLogProgress // as of the last segment that had them
	stoppedAt time.Time         // of the command before which the replay of a route has stopped

	damaged []*download // what the current replay leaves out
	ignored []string    // the damage that did not matter
}

// limit says where a replay ends.
type limit struct {
	last uint64   // it ends with the segment that reaches this index
	stop stopFunc // may be nil
}

// stopFunc reports whether a replay ends before a command, given the index of its entry and the store revision before it.
type stopFunc func(cmd *command.Command, index, revision uint64) bool

func (l limit) stopsBefore(cmd *command.Command, index, revision uint64) bool {
	return l.stop != nil && l.stop(cmd, index, revision)
}

var wholeLog = limit{last: math.MaxUint64}

var (
	errStopped  = errors.New("the replay has reached its limit")
	errDiverged = errors.New("the state differs from the cluster's")
	errGap      = errors.New("the cluster has reported this gap")
)

// load replaces the state with that of a full backup. It saves the streams in keep, unless that is "".
func (r *replayer) load(ctx context.Context, b backuprepo.Base, keep snapshotDir) (api.Manifest, []Snapshot, error) {
	wanted := func(string) bool { return keep != "" }
	set, err := r.readBase(ctx, b.Name(), keep, wanted, func(snapshot io.Reader) error { return r.loadState(b, snapshot) })
	return set.manifest, set.snapshots, err
}

// loadState replaces the state with the snapshot in a full backup.
func (r *replayer) loadState(b backuprepo.Base, snapshot io.Reader) error {
	if r.spool != nil {
		if err := r.spool.restart(b.Index); err != nil {
			return err
		}
	}
	if err := r.machine.Restore(snapshot); err != nil {
		return err
	}
	r.moment = b.Time
	return nil
}

// readBase reads a full backup, and saves the wanted streams in keep. After an error, it returns those that it has
// saved. useState may be nil.
func (r *replayer) readBase(
	ctx context.Context, base string, keep snapshotDir, wanted func(stream string) bool, useState func(io.Reader) error,
) (streamSet, error) {
	set := streamSet{base: base}
	saveStream := func(stream api.Stream, _ time.Time, head []byte, content io.Reader) error {
		if !wanted(stream.Name) {
			return nil
		}
		s, err := keep.save(base, stream, head, content)
		if err == nil {
			set.snapshots = append(set.snapshots, s)
		}
		return err
	}

	err := r.repo.Read(ctx, base, func(content io.Reader) (err error) {
		var found []api.Stream
		set.snapshots = nil
		set.manifest, found, err = r.readSections(ctx, content, sections{state: useState, stream: saveStream})
		set.manifest.Streams = found // without those that were deleted while the backup was taken
		return err
	})
	for i, s := range set.snapshots {
		set.snapshots[i].Taken = set.manifest.Taken
		set.snapshots[i].Partial = backuprepo.IsPartial(&set.manifest, s.Name)
	}
	return set, err
}

func (r *replayer) applied() uint64 {
	index, _ := r.machine.Applied()
	return index
}

// replay applies the log after the state. It applies only whole, authenticated segments, so after any error but
// errDiverged the state is that of r.moment.
func (r *replayer) replay(ctx context.Context, to limit) error {
	// A damaged segment may be a heartbeat, or another one may have its entries.
	const maxDamaged = 16
	r.damaged = nil
	err := r.replayOnce(ctx, to)
	for tried := 0; tried < min(len(r.damaged), maxDamaged); tried++ {
		err = r.replayOnce(ctx, to)
	}

	for _, d := range r.damaged {
		if d.Last > r.applied() && !errors.Is(err, errStopped) {
			return d.err
		}
		if text := errs.From(d.err).Message; !slices.Contains(r.ignored, text) {
			r.ignored = append(r.ignored, text)
			r.Warnf("%s; no entry depends on it", text)
		}
	}
	return err
}

func (r *replayer) replayOnce(ctx context.Context, to limit) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// Segments are small and stores are far away, so several download while one is applied.
	const (
		maxDownloads = 32
		maxBytes     = 4 * backuprepo.SegmentBytes
	)
	var queue []*download
	var queuedBytes int64
	applyQueued := func(keep int) error {
		for len(queue) > keep || queuedBytes > maxBytes {
			d := queue[0]
			queue[0] = nil // or the array would keep its content in memory
			queue = queue[1:]
			queuedBytes -= d.Bytes
			if err := r.apply(ctx, d, to); err != nil {
				return err
			}
		}
		return nil
	}

	for s, listErr := range r.following(ctx, logCursor{reached: r.applied(), moment: r.moment}, to.last) {
		if listErr != nil {
			if err := applyQueued(0); err != nil {
				return err
			}
			return listErr
		}
		queue = append(queue, r.startDownload(ctx, s))
		queuedBytes += s.Bytes
		if err := applyQueued(maxDownloads); err != nil {
			return err
		}
	}
	return applyQueued(0)
}

// following yields the segments that continue a cursor up to the index last, and an error at a gap.
func (r *replayer) following(ctx context.Context, c logCursor, last uint64) iter.Seq2[backuprepo.Segment, error] {
	return func(yield func(backuprepo.Segment, error) bool) {
		for s, err := range r.repo.Segments(ctx, c.reached, nil) {
			if c.endsBefore(s, last) {
				break
			}
			if err != nil {
				yield(s, err)
				return
			}
			if r.isDamaged(s) {
				continue
			}

			continues := c.advance(s)
			if continues && !yield(s, nil) {
				return
			}
		}

		switch {
		case len(c.afterGap) > 0:
			yield(c.afterGap[0], r.gapError(ctx, c.reached, c.afterGap[0]))
		case c.reached < last && last != wholeLog.last:
			yield(backuprepo.Segment{}, errs.New(errs.Corrupt, "the objects with the log entries %d to %d have disappeared", c.reached+1, last))
		}
	}
}

func (r *replayer) isDamaged(s backuprepo.Segment) bool {
	return slices.ContainsFunc(r.damaged, func(d *download) bool { return d.Segment == s })
}

// maxAfterGap is how many segments are listed beyond what looks like a gap. Another leader's segment, which ends
// a little later, may cover it.
const maxAfterGap = 100

// logCursor picks from a listing the segments that continue a state.
type logCursor struct {
	reached  uint64               // the last index of those that it has picked
	moment   time.Time            // the time after them
	afterGap []backuprepo.Segment // listed since, but they begin too late
}

// advance takes the next segment of the listing, and reports whether to apply it.
func (c *logCursor) advance(s backuprepo.Segment) bool {
	if s.First > c.reached+1 {
		c.afterGap = append(c.afterGap, s)
		return false
	}
	if s.Last <= c.reached && !s.Time.After(c.moment) {
		return false
	}

	c.reached = s.Last
	c.moment = s.Time
	c.afterGap = nil
	return true
}

// endsBefore reports whether a replay up to the index last has no use for s or for the segments after it.
func (c *logCursor) endsBefore(s backuprepo.Segment, last uint64) bool {
	arrived := c.reached >= last && s.Last > last
	return arrived || len(c.afterGap) == maxAfterGap
}

// gapError describes the gap between an index and the next segment.
func (r *replayer) gapError(ctx context.Context, reached uint64, next backuprepo.Segment) error {
	if c, err := r.repo.GetSegment(ctx, next); err != nil {
		return err
	} else if c.AfterGap {
		return errs.New(errs.Corrupt, "the log entries %d to %d were never uploaded", reached+1, next.First-1).Wrap(errGap)
	}
	return errs.New(errs.Corrupt, "an object with the log entries %d to %d is missing before %s", reached+1, next.First-1, r.repo.Path(next.Name()))
}

type download struct {
	backuprepo.Segment
	content backuprepo.Content
	err     error
	done    chan struct{}
}

func (r *replayer) startDownload(ctx context.Context, s backuprepo.Segment) *download {
	d := &download{Segment: s, done: make(chan struct{})}
	go func() {
		defer close(d.done)
		d.content, d.err = r.repo.GetSegment(ctx, s)
	}()
	return d
}

// apply waits for a segment, applies it and compares the chain hash.
func (r *replayer) apply(ctx context.Context, d *download, to limit) error {
	<-d.done
	if errs.Has(d.err, errs.Corrupt) {
		r.damaged = append(r.damaged, d)
	}
	if d.err != nil {
		return d.err
	}
	if err := r.keepEventLogs(d); err != nil {
		return err
	}

	for _, e := range d.content.Entries {
		stop := func(cmd *command.Command, revision uint64) bool {
			return to.stopsBefore(cmd, e.Index, revision)
		}
		// Indexes retain parts of an entry, which must not keep the whole segment in memory.
		switch stopped, err := r.machine.ApplyUntil(e.Index, e.Term, bytes.Clone(e.Data), stop); {
		case err != nil:
			return errs.New(errs.Corrupt, "object %s cannot be applied: %v", r.repo.Path(d.Name()), err).Wrap(errDiverged)
		case stopped:
			return errStopped
		}
	}

	_, term := r.machine.Applied()
	r.machine.Advance(d.Last, term)
	switch hash, err := r.machine.Hash(ctx, false /* content */); {
	case err != nil:
		return err
	case d.content.Chain != 0 && d.content.Chain != hash.Chain:
		return errs.New(errs.Corrupt, "after object %s, the state has the hash %016x, but the cluster had %016x",
			r.repo.Path(d.Name()), hash.Chain, d.content.Chain).Wrap(errDiverged)
	}

	r.moment = d.Time
	r.newestBase = max(r.newestBase, d.content.Base)
	if r.onSegment != nil {
		r.onSegment(d.Segment)
	}
	return nil
}

// checkLogReaches returns an error if the log ends before a full backup, which a continuous backup never leaves.
func (r *replayer) checkLogReaches(ctx context.Context, c *backuprepo.Catalog, b backuprepo.Base) error {
	if n := len(c.Runs); n > 0 && c.Runs[n-1].Last >= b.Index {
		return nil
	}
	if m, err := r.repo.Manifest(ctx, b); err != nil || !m.Continuous {
		return nil // loading it shows the error
	}
	return errs.New(errs.Corrupt, "the objects below %s are missing from entry %d on; the last moment before it that can be restored is %s",
		r.repo.Path("log"), b.Index, backuprepo.FormatTime(b.Time))
}

// checkNewest returns an error if the log has named a full backup that is newer than base, and so missing or unusable.
func (r *replayer) checkNewest(base string) error {
	if r.newestBase <= base {
		return nil
	}
	return errs.New(errs.NotFound, "the full backup %s is missing or cannot be used", r.repo.Path(r.newestBase))
}

// reportProgress makes the replay report how much of the log up to last it has applied. The total is an estimate.
func (r *replayer) reportProgress(last uint64) {
	first := r.applied()
	done := int64(0)
	r.onSegment = func(s backuprepo.Segment) {
		done += s.Bytes
		if s.Last > first {
			r.Report(done, int64(float64(done)*float64(max(last, s.Last)-first)/float64(s.Last-first)))
		}
	}
}

// restorePackages adds the packages that the state needs to dir, and to have. It describes those that are missing or damaged.
func (r *replayer) restorePackages(ctx context.Context, dir string, have map[string]bool) (lacking []string, _ error) {
	var sizes map[string]int64
	err := withView(r.machine, func(view *state.View) (err error) {
		sizes, err = r.RecentPackages(view)
		return err
	})
	for hash, size := range sizes {
		if have[hash] {
			continue
		}
		err := r.repo.Read(ctx, backuprepo.PackageName(hash), func(content io.Reader) error { return r.RestorePackage(dir, hash, size, content) })
		have[hash] = err == nil
		if isUnusable(err) {
			lacking = append(lacking, "a package: "+errs.From(err).Message)
		} else if err != nil {
			return nil, err
		}
	}
	return lacking, err
}

// isUnusable reports whether an object is missing, damaged or beyond the keys or this binary, so that retrying is futile.
func isUnusable(err error) bool {
	return errs.Has(err, errs.Corrupt) || errs.Has(err, errs.NotFound) || errs.Has(err, errs.FailedPrecond) || errs.Has(err, errs.VersionTooOld)
}

// isTransient reports whether err is a failure that a later attempt may not have, such as an outage of the store.
func isTransient(err error) bool { return err != nil && !isUnusable(err) }
