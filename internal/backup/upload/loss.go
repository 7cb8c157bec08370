package upload

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/errs"
)

// hole is a range of indexes that the stored log lacks.
type hole struct{ first, last uint64 }

// holesIn returns the parts of a range that the runs lack.
func holesIn(runs backuprepo.Runs, first, last uint64) (holes []hole) {
	for _, run := range runs {
		if run.Last < first || run.First > last {
			continue
		}
		if run.First > first {
			holes = append(holes, hole{first, run.First - 1})
		}
		first = run.Last + 1
	}
	if first <= last {
		holes = append(holes, hole{first, last})
	}
	return holes
}

// missedRange is a part of the log that was stored once.
type missedRange struct {
	hole
	missedAt time.Time
}

// lossLedger tracks the lost parts of the log, until they return or expire.
type lossLedger struct {
	// uploadedBefore is a part of the log that the previous leader has reported as stored, and that was not found.
	uploadedBefore atomic.Pointer[hole]

	floor    uint64 // no full backup needs the entries up to this index
	missed   []missedRange
	declared map[hole]bool // whether the segment after a hole says that its entries were never uploaded
}

// update compares a listing with the runs that it should have.
func (l *lossLedger) update(expected, found backuprepo.Runs, keepFor time.Duration) {
	candidates := slices.DeleteFunc(l.missed, func(m missedRange) bool { return time.Since(m.missedAt) > keepFor })
	for _, run := range expected {
		candidates = append(candidates, missedRange{hole{run.First, run.Last}, time.Now()})
	}
	if h := l.uploadedBefore.Swap(nil); h != nil {
		candidates = append(candidates, missedRange{*h, time.Now()})
	}

	l.missed = nil
	for _, m := range candidates {
		for _, h := range holesIn(found, max(m.first, l.floor+1), m.last) {
			l.missed = append(l.missed, missedRange{h, m.missedAt})
		}
	}
}

// findLosses describes what was uploaded and is now missing or unusable, or returns "".
func (c *checker) findLosses(ctx context.Context, in *inspector, expected, found survey) (string, error) {
	var holes []hole
	if len(found.intact.Bases) > 0 {
		oldest := found.intact.Bases[0]
		c.expectMentioned(in.mentions, oldest)

		var err error
		if holes, err = c.undeclaredHoles(ctx, in, found.intact.Runs, oldest.Index); err != nil {
			return "", err
		}
	}

	c.losses.update(expected.intact.Runs, found.intact.Runs, c.Policy().KeepFor)
	for _, m := range c.losses.missed {
		if !slices.ContainsFunc(holes, func(h hole) bool { return h.first <= m.last && m.first <= h.last }) {
			holes = append(holes, m.hole)
		}
	}

	texts := c.bases.losses(c.repo)
	for _, h := range holes {
		if !found.forks.Overlap(h.first, h.last) {
			texts = append(texts, c.describeHole(h))
		}
	}
	return summarize(append(texts, c.files.losses...)), nil
}

// expectMentioned takes the full backups that the log names for lost if the store lacks them, unless they may
// have been pruned. That finds the losses from before this term.
func (c *checker) expectMentioned(mentions []mention, oldest backuprepo.Base) {
	cutoff := c.Clock.Now().Add(-c.Policy().KeepFor)
	for _, m := range mentions {
		b, ok := c.repo.ParseBase(c.repo.Path(m.base))
		mayBePruned := m.base < oldest.Name() && m.last >= oldest.Index
		if ok && !mayBePruned && b.Time.After(cutoff) {
			c.bases.expect(b)
		}
	}
}

// undeclaredHoles returns the holes after an index that are no gaps. They show in the store, also to a new leader.
func (c *checker) undeclaredHoles(ctx context.Context, in *inspector, runs backuprepo.Runs, after uint64) (holes []hole, _ error) {
	declared := map[hole]bool{}
	for _, run := range runs {
		h := hole{first: after + 1, last: max(run.First, 1) - 1}
		after = max(after, run.Last)
		if h.first > h.last {
			continue
		}

		isGap, isKnown := c.losses.declared[h]
		if !isKnown {
			if !in.segments.take(0) {
				continue
			}
			var err error
			if isGap, err = c.beginsAfterGap(ctx, run); err != nil {
				return nil, err
			}
		}
		declared[h] = isGap
		if !isGap {
			holes = append(holes, h)
		}
	}
	c.losses.declared = declared
	return holes, nil
}

// beginsAfterGap reports whether the entries before a run were never uploaded.
func (c *checker) beginsAfterGap(ctx context.Context, run backuprepo.Segment) (bool, error) {
	for s, err := range c.repo.Segments(ctx, run.First-1, nil) {
		if err != nil {
			return false, err
		}
		if s.First < run.First {
			continue
		}
		content, err := c.repo.GetSegment(ctx, s)
		_, err = c.verdictOf(err)
		return content.AfterGap, err
	}
	return false, nil
}

func (c *checker) describeHole(h hole) string {
	if fault := c.pages.faultAt(h.last); fault != nil {
		return fmt.Sprintf("the log entries %d to %d cannot be read (%s)", h.first, h.last, errs.From(fault).Message)
	}
	return fmt.Sprintf("the log entries %d to %d are missing", h.first, h.last)
}

// summarize joins the first few texts.
func summarize(texts []string) string {
	const maxTexts = 3
	if len(texts) > maxTexts {
		texts = append(texts[:maxTexts:maxTexts], fmt.Sprintf("and %d more", len(texts)-maxTexts))
	}
	return strings.Join(texts, "; ")
}
