package upload

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/objectstore"
)

const (
	// pageSegments is the length at which a page of the log ends. A bucket lists 1,000 objects in one request.
	pageSegments = 900

	// A round lists this many pages after the newest full backup, and this many before it. With a segment each
	// second, it takes 6 minutes to go through a day of the former, and 48 for six days of the latter.
	newerPagesPerRound = 8
	olderPagesPerRound = 6

	// inheritedReads is how many of the newest segments a new leader reads.
	inheritedReads = 64
)

// page is a part of the stored log that one request lists: the segments that end from its index to the next page's.
type page struct {
	from     uint64
	listedAt time.Time

	intact    []fingerprint // sorted
	verdicts  map[fingerprint]verdict
	inherited bool // it was stored before this term, and is not listed yet

	runs  backuprepo.Runs // of the usable segments of this history
	forks backuprepo.Forks
	fault error // of the first unusable segment
}

// logInventory tracks the log, in about 8 bytes for each segment.
type logInventory struct {
	pages []*page // in ascending order; the last one grows
}

// listedSegment is a segment with its object.
type listedSegment struct {
	backuprepo.Segment
	object objectstore.Object
}

// list lists the pages that have the log after the index checked. A round adds those that were listed longest ago.
func (inv *logInventory) list(ctx context.Context, in *inspector, checked, newestBase uint64, isRound bool) error {
	if len(inv.pages) == 0 {
		inv.pages = []*page{{inherited: true}}
	}
	growing := inv.pageOf(checked)
	var earlier []int
	if last := len(inv.pages) - 1; inv.pages[last].inherited {
		growing = last // the first listing goes on where it has failed
	} else if isRound {
		earlier = duePages(inv.pages[:growing], inv.pageOf(newestBase))
	}

	for i := growing; i < len(inv.pages); i++ { // listing the last page may add another
		if err := inv.listPage(ctx, in, i); err != nil {
			return err
		}
	}
	for _, i := range earlier {
		if err := inv.listPage(ctx, in, i); err != nil {
			return err
		}
	}
	return nil
}

// pageOf returns the position of the page that has the segments that end at an index.
func (inv *logInventory) pageOf(index uint64) int {
	next := slices.IndexFunc(inv.pages, func(p *page) bool { return p.from > index })
	if next < 0 {
		next = len(inv.pages)
	}
	return max(next-1, 0)
}

// duePages returns the positions of the pages that a round lists. Those from firstNewer on follow the newest full backup.
func duePages(pages []*page, firstNewer int) []int {
	stalest := func(from, to, limit int) (positions []int) {
		for i := from; i < to; i++ {
			positions = append(positions, i)
		}
		slices.SortStableFunc(positions, func(a, b int) int { return pages[a].listedAt.Compare(pages[b].listedAt) })
		return positions[:min(len(positions), limit)]
	}

	firstNewer = min(firstNewer, len(pages))
	newer := stalest(firstNewer, len(pages), newerPagesPerRound)
	return append(newer, stalest(0, firstNewer, olderPagesPerRound+newerPagesPerRound-len(newer))...)
}

// listPage lists one page, and judges the segments that are new or have changed.
func (inv *logInventory) listPage(ctx context.Context, in *inspector, i int) error {
	old := inv.pages[i]
	isLast := i == len(inv.pages)-1
	end := uint64(math.MaxUint64)
	if !isLast {
		end = inv.pages[i+1].from
	}

	in.pages++
	p := &page{from: old.from, listedAt: in.Clock.Now(), verdicts: map[fingerprint]verdict{}}
	segments, next, err := listSegments(ctx, in.repo, old.from, end, isLast)
	if err != nil {
		return err
	}

	// The newest segments come first, in case the budget does not suffice.
	verdicts := make([]verdict, len(segments))
	for k := range slices.Backward(segments) {
		isNewest := isLast && next == 0 && k >= len(segments)-inheritedReads
		isTrusted := old.inherited && !isNewest && !isIrregular(segments, k)
		if verdicts[k], err = p.judge(ctx, in, old, segments[k], isTrusted); err != nil {
			return err
		}
	}
	slices.Sort(p.intact)
	p.intact = slices.Clone(p.intact) // without spare capacity
	p.summarize(segments, verdicts, inv.runsBefore(i))

	inv.pages[i] = p
	if next > 0 {
		inv.pages = append(inv.pages, &page{from: next, intact: old.intact, verdicts: old.verdicts, inherited: old.inherited})
	}
	return nil
}

// listSegments lists the segments that end from one index to before another. If it may split them and they are
// more than a page, it returns the index at which the next page begins.
func listSegments(ctx context.Context, repo *backuprepo.Repo, from, end uint64, maySplit bool) (segments []listedSegment, next uint64, _ error) {
	for object, err := range repo.ListLog(ctx, from) {
		if err != nil {
			return nil, 0, err
		}
		s, ok := repo.ParseSegment(object.Name)
		switch {
		case !ok:
			continue
		case s.Last >= end:
			return segments, 0, nil
		case maySplit && len(segments) >= pageSegments && s.Last > segments[len(segments)-1].Last:
			return segments, s.Last, nil
		}
		segments = append(segments, listedSegment{s, object})
	}
	return segments, 0, nil
}

// isIrregular reports whether the listing gives a reason to read a segment that an earlier leader has stored:
// it overlaps a neighbour or follows a gap, or it was written again later.
func isIrregular(segments []listedSegment, k int) bool {
	s := segments[k]
	if k > 0 && s.First != segments[k-1].Last+1 {
		return true
	}
	if k == len(segments)-1 {
		return false
	}
	next := segments[k+1]
	isRewritten := next.Time.After(s.Time) && s.object.Modified.After(next.object.Modified)
	return next.First <= s.Last || isRewritten
}

// judge returns the verdict on a segment, and records it. A segment that the budget leaves unread counts as it did before.
func (p *page) judge(ctx context.Context, in *inspector, old *page, s listedSegment, isTrusted bool) (verdict, error) {
	version := fingerprintOf(s.object)
	v, isJudged := old.verdicts[version]
	if _, isIntact := slices.BinarySearch(old.intact, version); isIntact || (isJudged && !in.mayHeal(v)) {
		return p.record(version, v), nil
	}
	if _, isIntact := in.receipts.redeem(s.object); isIntact {
		return p.record(version, verdict{}), nil
	}

	switch isAhead, err := in.isAhead(ctx, s.Last); {
	case err != nil:
		return v, err
	case isAhead:
		return p.record(version, in.foreign()), nil
	case isTrusted:
		return p.record(version, verdict{}), nil
	case in.segments.take(s.object.Size):
		v, err := in.readSegment(ctx, s.Segment)
		return p.record(version, v), err
	case isJudged:
		return p.record(version, v), nil
	default:
		return verdict{}, nil
	}
}

func (p *page) record(version fingerprint, v verdict) verdict {
	if v == (verdict{}) {
		p.intact = append(p.intact, version)
	} else {
		p.verdicts[version] = v
	}
	return v
}

// summarize derives the runs and the forks. before has the runs of the previous page.
func (p *page) summarize(segments []listedSegment, verdicts []verdict, before backuprepo.Runs) {
	shared := slices.Clone(before) // the segments at which a fork can begin
	for k, s := range segments {
		switch v := verdicts[k]; {
		case v.isForeign:
			p.forks = append(p.forks, forkOf(s.Segment, shared))
		case v.fault != nil:
			p.fault = cmp.Or(p.fault, v.fault)
		default:
			p.runs = p.runs.Add(s.Segment)
			shared = append(shared, s.Segment)
		}
	}
	p.forks = p.forks.Merged()
}

// forkOf returns the range that a segment of another history spoils. It begins after the last segment before it.
func forkOf(foreign backuprepo.Segment, earlier []backuprepo.Segment) backuprepo.Fork {
	first := max(min(foreign.First, foreign.Last), 1)
	for _, s := range slices.Backward(earlier) {
		if s.Last < first {
			return backuprepo.Fork{After: s.Last, Time: s.Time, Last: foreign.Last}
		}
	}
	return backuprepo.Fork{After: first - 1, Last: foreign.Last}
}

func (inv *logInventory) runsBefore(i int) backuprepo.Runs {
	if i == 0 {
		return nil
	}
	return inv.pages[i-1].runs
}

func (inv *logInventory) runs() (runs backuprepo.Runs) {
	for _, p := range inv.pages {
		for _, run := range p.runs {
			runs = runs.Add(run)
		}
	}
	return runs
}

// joinRuns returns the runs of two logs, and changes neither.
func joinRuns(a, b backuprepo.Runs) (joined backuprepo.Runs) {
	all := slices.Concat(a, b)
	slices.SortStableFunc(all, func(x, y backuprepo.Segment) int { return cmp.Or(cmp.Compare(x.Last, y.Last), x.Time.Compare(y.Time)) })
	for _, run := range all {
		joined = joined.Add(run)
	}
	return joined
}

func (inv *logInventory) forks() (forks backuprepo.Forks) {
	for _, p := range inv.pages {
		forks = append(forks, p.forks...)
	}
	return forks
}

// faultAt returns why a segment of the page with an index is unusable, or nil.
func (inv *logInventory) faultAt(index uint64) error { return inv.pages[inv.pageOf(index)].fault }

// listedSince returns the time of the oldest listing, but none after now.
func (inv *logInventory) listedSince(now time.Time) time.Time {
	for _, p := range inv.pages {
		if p.listedAt.Before(now) {
			now = p.listedAt
		}
	}
	return now
}

// forgetBefore drops the pages that end before an index.
func (inv *logInventory) forgetBefore(index uint64) {
	inv.pages = slices.Delete(inv.pages, 0, inv.pageOf(index))
}
