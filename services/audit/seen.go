package audit

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/audit/internal/table"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

const (
	// gatherTime is how long what doors have seen is gathered.
	gatherTime = time.Second
	// mostAtOnce bounds the lines of a second, and mostSaved how many may come at once after a quiet
	// time. On the long run a node writes one line a second and one for all others, so that strangers
	// push out no line that somebody may need.
	mostAtOnce = 100
	mostSaved  = 300
	// submitTime bounds one try to write them.
	submitTime = 3 * time.Second
)

// gathered is what the doors have seen and the log does not have yet.
type gathered struct {
	wake chan struct{} // capacity 1

	mu    sync.Mutex
	lines map[sameKey]*table.SeenLine
	saved int       // lines that may still come
	at    time.Time // when saved was counted
}

// sameKey is what makes two things one line: who, from where, and why or what.
type sameKey struct{ who, from, what string }

// Note keeps that somebody asked for something: err says why it was refused, nil that it was done.
// kind and name are those of rules.
func (s *Service) Note(p auth.Principal, kind, name, action string, err error) {
	if !s.cfg.Load().Enabled {
		return
	}
	line := table.SeenLine{Who: p.Actor(), From: p.Host(), Request: p.Request, Kind: kind, Name: name, Action: action, Count: 1}
	key := sameKey{line.Who, line.From, action + " " + kind + "/" + name}
	if err != nil {
		refusal := errs.From(err)
		if refusal.Code != errs.Forbidden && refusal.Code != errs.Unauthenticated && refusal.Code != errs.TooManyRequests {
			return // it was not refused, it could not be judged
		}
		line.Refused, line.Detail = string(refusal.Code), refusal.Message
		key.what = line.Refused
	}
	s.seen.add(key, &line, s.deps.Clock.Now())
}

func (g *gathered) add(key sameKey, line *table.SeenLine, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.lines == nil {
		g.lines = map[sameKey]*table.SeenLine{}
	}
	if g.at.IsZero() {
		g.saved = mostSaved
	} else if passed := int(now.Sub(g.at) / time.Second); passed > 0 {
		g.saved = min(g.saved+passed, mostSaved)
	} else {
		now = g.at
	}
	g.at = now

	if same := g.lines[key]; same != nil {
		same.Count += line.Count
		return
	}
	if len(g.lines) >= mostAtOnce || g.saved <= 0 {
		// All others of the same kind are one line.
		key = sameKey{what: line.Refused}
		if same := g.lines[key]; same != nil {
			same.Count += line.Count
			return
		}
		line = &table.SeenLine{Who: ":others", Kind: line.Kind, Action: line.Action, Refused: line.Refused, Count: line.Count, Detail: "more than can be kept one by one"}
	} else {
		g.saved--
	}
	g.lines[key] = line
	g.wakeUp()
}

func (g *gathered) wakeUp() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

func (g *gathered) take() map[sameKey]*table.SeenLine {
	g.mu.Lock()
	defer g.mu.Unlock()
	lines := g.lines
	g.lines = nil
	return lines
}

// giveBack adds lines that could not be written to those that have come since.
func (g *gathered) giveBack(lines map[sameKey]*table.SeenLine) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for key, line := range lines {
		switch same := g.lines[key]; {
		case same != nil:
			same.Count += line.Count
		case len(g.lines) < table.MaxSeenLines:
			if g.lines == nil {
				g.lines = map[sameKey]*table.SeenLine{}
			}
			g.lines[key] = line
		}
	}
	g.wakeUp()
}

// Run writes what the doors have seen, until ctx ends and all is written.
func (s *Service) Run(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-s.seen.wake:
		case <-ctx.Done():
		}
		sleep.On(ctx, s.deps.Clock, gatherTime)
		s.writeSeen()
	}
}

// writeSeen tries once. What comes without a leader waits for the next time. A try whose outcome
// is not known is made again: better a line too many than one too few.
func (s *Service) writeSeen() {
	lines := s.seen.take()
	if len(lines) == 0 {
		return
	}
	payload := table.Seen{Node: s.deps.Replica.NodeID()}
	for _, key := range slices.SortedFunc(maps.Keys(lines), func(a, b sameKey) int {
		return slices.Compare([]string{a.who, a.from, a.what}, []string{b.who, b.from, b.what})
	}) {
		payload.Lines = append(payload.Lines, *lines[key])
	}

	ctx, cancel := context.WithTimeout(replica.AsNode(context.Background(), "audit"), submitTime)
	defer cancel()
	if _, err := replica.Submit(ctx, s.deps.Replica, table.KindSeen, record.Encode(&payload)); err != nil {
		s.deps.Logger.Debug("cannot write reads and rejected requests to the audit log; retrying", "lines", len(lines), "error", err)
		s.seen.giveBack(lines)
	}
}
