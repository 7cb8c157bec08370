package recovery

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// Promote makes the standby in dir a restored copy with the original's CA. Unless the original was handed over,
// confirm must accept the losses first, and the copy is held. keys may be nil. An interrupted call can be repeated.
func (t *Tool) Promote(ctx context.Context, dir string, keys *seal.Keyring, confirm func(losses []string) error) (*Standby, error) {
	if status, err := ReadStandby(dir); err == nil && status.Drill {
		return nil, errDrillCopy(dir)
	}
	return t.promote(ctx, dir, keys, confirm)
}

// promote is Promote for a standby, or for the copy of a drill.
func (t *Tool) promote(ctx context.Context, dir string, keys *seal.Keyring, confirm func(losses []string) error) (_ *Standby, err error) {
	status, err := ReadStandby(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = status.ExplainFailure(err) }()

	if !status.isMovingIntoPlace() {
		promoting, err := lock(dir, promoteLock)
		if err != nil {
			return nil, err
		}
		defer func() { _ = promoting.Close() }()

		err = t.withStandby(ctx, dir, "", keys, func(s *standby) error {
			status = &s.status
			s.retryWhilePromoting()
			if s.status.Promoted == nil {
				if err := s.decide(ctx, confirm); err != nil {
					return err
				}
			}
			return s.makeNew(ctx)
		})
		if err != nil {
			return nil, err
		}
	}

	for _, from := range []string{streamsOf(dir, status.Base), filepath.Join(dir, stateDir)} {
		if err := moveIntoPlace(dir, from); err != nil {
			return nil, dirError(dir, err)
		}
	}
	return status, dirError(dir, os.RemoveAll(filepath.Join(dir, Unpromoted)))
}

// ExplainFailure adds to the error of a promotion what has become of the old site. err may be nil.
func (s *Standby) ExplainFailure(err error) error {
	if err == nil || !s.Fenced || s.Drill {
		return err
	}
	cause := errs.From(err)
	return errs.New(cause.Code, "%s. The old site has been stopped, and this one does not serve yet; "+
		"the command can be repeated to complete the promotion", cause.Message).Wrap(err)
}

// decide fences the original, takes its last writes and records the promotion.
//
// Undoing a handover uploads that intent, and then looks for the marker. This writes the marker, and then reads
// the log. So at least one of the two sees the other.
func (s *standby) decide(ctx context.Context, confirm func(losses []string) error) error {
	if err := s.dropDamagedSnapshots(ctx); err != nil {
		return err
	}
	a := s.assess(ctx)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case s.applied() == 0:
		return errs.New(errs.FailedPrecond, "the standby has no data yet. %s", a.losses[0])
	}

	// A lack of space or of a key must show before the original is stopped.
	if err := s.checkRoom(); err != nil {
		return err
	}

	// This trial keeps the CA where no cluster finds it.
	trial := &api.Restored{Dir: filepath.Join(s.dir, Unpromoted)}
	if err := keepSecrets(s.machine, nil /* end */, Options{KeepCA: true, Keys: s.repo.Keys}, trial); err != nil {
		return err
	}

	// A promotion is forced once the user has had to accept a loss.
	forced := len(a.losses) > 0
	if forced {
		if err := confirm(a.losses); err != nil {
			return err
		}
	}

	if s.status.Drill {
		return s.recordPromotion(ctx, true /* hold */, a.lacking, confirm)
	}

	wasHandedOver := s.status.HandedOver
	if a.storeErr == nil {
		if err := s.repo.MarkPromoted(ctx, s.status.ID); err != nil {
			forced = true
			if err := confirm([]string{notFenced(err)}); err != nil {
				return err
			}
		} else if err := s.noteFenced(true); err != nil {
			return err
		}
		a = s.assess(ctx)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}

	// The handover may have been undone before the marker appeared.
	undone := wasHandedOver && !s.status.HandedOver
	if undone || (!forced && len(a.losses) > 0) {
		forced = true
		if err := confirm(a.losses); err != nil {
			unfenceErr := s.unfence(ctx)
			return cmp.Or(unfenceErr, err)
		}
	}

	return s.recordPromotion(ctx, forced, a.lacking, confirm)
}

func (s *standby) noteFenced(fenced bool) error {
	return s.update(func(status *Standby) { status.Fenced = fenced })
}

func (s *standby) unfence(ctx context.Context) error {
	if err := s.repo.UnmarkPromoted(ctx); err != nil {
		return err
	}
	return s.noteFenced(false)
}

// recordPromotion makes the state durable, and then the promotion, which cannot be withdrawn after that.
func (s *standby) recordPromotion(ctx context.Context, hold bool, lacking []string, confirm func(losses []string) error) error {
	if err := s.machine.Flush(ctx); err != nil {
		return err
	}

	logs, err := s.currentEventLogs()
	if err != nil {
		return err
	}

	// One stream that JetStream rejects must not keep the whole site down.
	var rejected, warnings []string
	streams, err := s.restoreSnapshots(ctx, logs, !hold, &warnings, func(stream Snapshot, cause error) error {
		if err := s.checkRoomAfterFailure(stream, cause); err != nil {
			return err
		}
		rejected = append(rejected, stream.Name)
		return confirm([]string{"Stream " + stream.Name + " cannot be restored, and is lost: " + errs.From(cause).Message + "."})
	})
	if err != nil {
		return err
	}
	hold = hold || len(rejected) > 0

	out := &api.Restored{
		Dir:        s.dir,
		Moment:     s.status.Moment,
		Warnings:   warnings,
		Manifest:   s.status.Manifest,
		Streams:    streams,
		StreamAges: withMissing(logs.withoutWhole(s.status.Ages()), rejected),
		EventLogs:  logs.count(),
		Incomplete: lacking,
	}
	if out.LostStreams, err = s.lostStreams(s.machine, streams); err != nil {
		return err
	}
	if err := keepSecrets(s.machine, nil /* end */, Options{Hold: hold, KeepCA: !s.status.Drill}, out); err != nil {
		return err
	}
	return s.update(func(status *Standby) {
		status.Index = s.applied()
		status.Error = ""
		status.Promoted = out
	})
}

// restoreSnapshots restores the streams, replacing those of an earlier attempt. Their snapshots stay, so that
// an interrupted promotion can be repeated.
func (s *standby) restoreSnapshots(
	ctx context.Context, logs *eventLogSet, lossless bool, warnings *[]string, onFailure func(Snapshot, error) error,
) ([]api.Stream, error) {
	dataDir := streamsOf(s.dir, s.status.Base)
	if s.status.hasRestoredStreams() {
		streams := s.status.Manifest.Streams
		if lossless || len(streams) == 0 {
			return streams, nil
		}
		return streams, s.resumeStored(ctx, dataDir, warnings)
	}

	if err := os.RemoveAll(dataDir); err != nil {
		return nil, dirError(s.dir, err)
	}
	streams, err := s.restoreStreams(ctx, streamRestore{
		from:      s.snapshotDir(),
		snapshots: s.status.Streams,
		dataDir:   dataDir,
		eventLogs: logs,
		lossless:  lossless,
		warnings:  warnings,
		onFailure: onFailure,
	})
	if err != nil {
		_ = os.RemoveAll(dataDir) // or else the next attempt removes it
	}
	return streams, err
}

// resumeStored makes the streams that an earlier release has restored skip the sequences of their lost messages.
func (s *standby) resumeStored(ctx context.Context, dataDir string, warnings *[]string) error {
	folder, err := s.OpenStreams(dataDir)
	if err != nil {
		return err
	}
	defer folder.Close()

	if resuming, canResume := folder.(ResumingFolder); canResume {
		*warnings, err = resuming.ResumeStored(ctx, time.Now())
	}
	return err
}

// findings is what a standby has learned by fetching all that the store has.
type findings struct {
	storeErr        error        // the store cannot be reached
	readErr         error        // the backup cannot be read to its end
	promoted        string       // the ID of the standby that the marker names
	laterClusters   []string     // those at the URL that began after the standby's moment
	lackingPackages []string     // as in api.Restored.Incomplete
	eventLogs       *eventLogSet // may be nil
}

// assessment is what a promotion would cost now.
type assessment struct {
	findings
	losses  []string // sentences for the user; none after a handover
	lacking []string // as in api.Restored.Incomplete
}

// probeTimeout keeps a store that was lost with its site from delaying a promotion.
const probeTimeout = 10 * time.Second

// assess brings the standby up to date, and says what it still lacks.
func (s *standby) assess(ctx context.Context) assessment {
	var f findings
	f.promoted, f.storeErr = s.probe(ctx)
	if f.storeErr != nil {
		f.readErr = s.publish(false /* hasLog */, s.status.Diverged)
	} else {
		f.lackingPackages, f.readErr = s.fetchAll(ctx)
		f.laterClusters, _ = s.repo.LaterClusters(ctx, s.status.Moment) // the credentials may cover only its own cluster
	}
	if f.storeErr != nil || isTransient(f.readErr) {
		lacking, err := s.unfetchedPackages()
		f.lackingPackages = lacking
		f.readErr = cmp.Or(f.readErr, err)
	}

	logs, err := s.currentEventLogs()
	f.eventLogs = logs
	f.readErr = cmp.Or(f.readErr, err)
	return newAssessment(&s.status, f, time.Now())
}

// unknownStandby stands in for the ID in a marker that cannot be read.
const unknownStandby = "unknown"

// probe checks that the store can be reached and has the cluster. It returns the ID in the marker, or "".
func (s *standby) probe(ctx context.Context) (promoted string, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	promoted, err = s.repo.PromotedStandby(ctx)
	if isTransient(err) {
		return promoted, err
	}
	if err != nil {
		promoted = unknownStandby
	}
	return promoted, s.repo.CheckPresent(ctx)
}

// fetchAll fetches the log, and the streams and packages even if that fails.
func (s *standby) fetchAll(ctx context.Context) (lackingPackages []string, _ error) {
	logErr := s.catchUp(ctx, true /* thorough */)
	lackingPackages, bulkErr := s.fetchBulk(ctx)
	return lackingPackages, cmp.Or(logErr, bulkErr)
}

// newAssessment names all that promoting a standby would lose.
func newAssessment(status *Standby, f findings, now time.Time) assessment {
	a := assessment{findings: f}
	if f.storeErr != nil {
		a.losses = append(a.losses, notFenced(f.storeErr))
	}
	if f.readErr != nil {
		a.losses = append(a.losses, "The backup cannot be read to its end: "+errs.From(f.readErr).Message+". "+
			"If the old cluster runs, `nekoq backup upload` replaces damaged objects.")
	}
	if status.Diverged {
		a.losses = append(a.losses, "The standby's data differs from the old cluster's. Prefer `nekoq restore --keep-ca`.")
	}
	if f.promoted == unknownStandby {
		a.losses = append(a.losses, "Another standby may have been promoted: the marker of a promotion is damaged, or needs a key that this one lacks.")
	} else if f.promoted != "" && f.promoted != status.ID {
		a.losses = append(a.losses, "Another standby was already promoted. This one lacks its writes, and does not stop it.")
	} else if len(f.laterClusters) > 0 && !status.HandedOver {
		a.losses = append(a.losses, "The URL has a later cluster, as after a recovery or a restore: "+firstOf(f.laterClusters)+". "+
			"This standby lacks its writes, and does not stop it.")
	}

	if status.HandedOver && (f.storeErr != nil || f.readErr != nil) {
		a.losses = append(a.losses, fmt.Sprintf("The handover may have been undone, which only the end of the backup shows. "+
			"Any writes after %s (store revision %d) would then be lost, so the new cluster is held until `nekoq cluster resume`.",
			backuprepo.FormatTime(status.Moment), status.Revision))
	}

	ages := f.eventLogs.withoutWhole(status.Ages())
	switch {
	case !status.HandedOver:
		a.losses = append(a.losses, fmt.Sprintf("There was no handover, as far as the backup reaches. The standby has every write before %s "+
			"(%s ago; store revision %d). If the old cluster has accepted any since, they are lost.",
			backuprepo.FormatTime(status.Moment), now.Sub(status.Moment).Round(time.Second), status.Revision))
		a.losses = append(a.losses, DescribeStreams(ages, now)...)
		a.losses = append(a.losses, DescribeEventLogs(f.eventLogs.count())...)
		if status.EventLogs.hasGapAfter(status.Base) {
			a.losses = append(a.losses, "Some "+gapText+".")
		}
	case !status.hasFetchedHandover():
		a.losses = append(a.losses, "The cluster was handed over, but the standby may lack the streams of the handover.")
		a.losses = append(a.losses, DescribeStreams(ages, now)...)
	default:
		a.losses = append(a.losses, describeExceptions(status.Ages(), now)...)
	}

	a.lacking = slices.Concat(backuprepo.UnfilledOmissions(&status.Manifest, status.Ages()), f.eventLogs.missing(), f.lackingPackages)
	for _, what := range a.lacking {
		a.losses = append(a.losses, "The backup lacks "+what+".")
	}
	return a
}

func notFenced(err error) string {
	return "The old site cannot be told to stop until the new cluster reaches the store, so stop it yourself: " + errs.From(err).Message + "."
}

// makeNew calls MakeNew, unless an interrupted promotion has done so.
func (s *standby) makeNew(ctx context.Context) error {
	out := *s.status.Promoted
	if s.applied() == s.status.Index {
		r := state.Restoration{Now: time.Now(), Held: out.Held, Lossless: !out.Held}
		if !s.status.Drill {
			r.Replaces = s.predecessor()
		}
		if err := makeNewAndReport(ctx, s.machine, r, &out); err != nil {
			return err
		}
	}
	return withView(s.machine, func(view *state.View) error {
		out.Revision = view.Revision()
		return s.update(func(status *Standby) { status.Promoted = &out })
	})
}
