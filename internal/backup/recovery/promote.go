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
	status, err := ReadStandby(dir)
	if err != nil {
		return nil, err
	}

	if status.Promoted == nil || status.Promoted.Revision == 0 {
		promoting, err := lock(dir, promoteLock)
		if err != nil {
			return nil, err
		}
		defer func() { _ = promoting.Close() }()

		err = t.withStandby(ctx, dir, "", keys, func(s *standby) error {
			if s.status.Promoted == nil {
				if err := s.decide(ctx, confirm); err != nil {
					return err
				}
			}
			status = &s.status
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

// decide fences the original, takes its last writes and records the promotion.
//
// Undoing a handover uploads that intent, and then looks for the marker. This writes the marker, and then reads
// the log. So at least one of the two sees the other.
func (s *standby) decide(ctx context.Context, confirm func(losses []string) error) error {
	a := s.assess(ctx)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case s.applied() == 0:
		return errs.New(errs.FailedPrecond, "the standby has no data yet. %s", a.losses[0])
	}
	if err := keepSecrets(s.machine, Options{KeepCA: true}, &api.Restored{Dir: s.dir}); err != nil {
		return err // a missing key must show before the original is stopped
	}
	forced := len(a.losses) > 0
	if forced {
		if err := confirm(a.losses); err != nil {
			return err
		}
	}

	if a.storeErr == nil {
		if err := s.repo.MarkPromoted(ctx, s.status.ID); err != nil {
			forced = true
			if err := confirm([]string{notFenced(err)}); err != nil {
				return err
			}
		}
		a = s.assess(ctx)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if !forced && len(a.losses) > 0 {
		forced = true
		if err := confirm(a.losses); err != nil {
			return cmp.Or(s.repo.UnmarkPromoted(ctx), err)
		}
	}

	m := s.status.Manifest
	out := &api.Restored{Dir: s.dir, Moment: s.status.Moment, Manifest: m, Streams: m.Streams, Incomplete: a.lacking}
	if err := cmp.Or(s.machine.Flush(ctx), keepSecrets(s.machine, Options{Hold: forced, KeepCA: true}, out)); err != nil {
		return err
	}
	return s.update(func(status *Standby) {
		status.Index = s.applied()
		status.Error = ""
		status.Promoted = out
	})
}

// assessment is what a promotion would cost now.
type assessment struct {
	losses   []string // sentences for the user; none after a handover
	lacking  []string // as in api.Restored.Incomplete
	storeErr error    // the store cannot be reached
}

// probeTimeout keeps a store that was lost with its site from delaying a promotion.
const probeTimeout = 10 * time.Second

// assess fetches all that the store has.
func (s *standby) assess(ctx context.Context) (a assessment) {
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	other, err := s.repo.PromotedStandby(probe)
	if err == nil || isUnusable(err) {
		err = s.repo.CheckPresent(probe)
	}
	cancel()

	if err != nil {
		a.storeErr, a.losses = err, []string{notFenced(err)}
		err = s.publish(false, s.status.Diverged)
	} else {
		logErr := s.catchUp(ctx, true /* thorough */)
		a.lacking, err = s.fetchBulk(ctx)
		err = cmp.Or(logErr, err, s.checkNewest(s.status.Base))
	}

	if err != nil {
		a.losses = append(a.losses, "The backup cannot be read to its end: "+errs.From(err).Message+". "+
			"If the old cluster runs, `nekoq backup upload` replaces damaged objects.")
	}
	if s.status.Diverged {
		a.losses = append(a.losses, "The standby's data differs from the old cluster's. Prefer `nekoq restore --keep-ca`.")
	}
	if other != "" && other != s.status.ID {
		a.losses = append(a.losses, "Another standby was already promoted. This one lacks its writes, and does not stop it.")
	}
	if !s.status.HandedOver {
		streams := "All JetStream streams are lost."
		if s.status.Base != "" {
			streams = "JetStream streams return to the full backup of " + backuprepo.FormatTime(s.status.Manifest.Taken) + "."
		}
		a.losses = append(a.losses, fmt.Sprintf("There was no handover, as far as the backup reaches: writes after %s (%s ago; store revision %d) are lost. %s",
			backuprepo.FormatTime(s.status.Moment), time.Since(s.status.Moment).Round(time.Second), s.status.Revision, streams))
	}

	a.lacking = slices.Concat(s.status.Manifest.Omissions(), a.lacking)
	for _, what := range a.lacking {
		a.losses = append(a.losses, "The backup lacks "+what+".")
	}
	return a
}

func notFenced(err error) string {
	return "The old site cannot be told to stop, so stop it yourself: " + errs.From(err).Message + "."
}

// makeNew calls MakeNew, unless an interrupted promotion has done so.
func (s *standby) makeNew(ctx context.Context) error {
	out := *s.status.Promoted
	if s.applied() == s.status.Index {
		if _, err := MakeNew(ctx, s.machine, state.Restoration{Now: time.Now(), Held: out.Held, Lossless: !out.Held}); err != nil {
			return err
		}
	}
	return withView(s.machine, func(view *state.View) error {
		out.Revision = view.Revision()
		return s.update(func(status *Standby) { status.Promoted = &out })
	})
}
