package scheduling

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"nekoq/internal/longpoll"
	"nekoq/scheduling/api"
	"nekoq/scheduling/internal/runlog"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

const mostLogLines = 10_000

// GetNodeLog gives what this node has of a log.
func (s *Service) GetNodeLog(_ context.Context, r *api.NodeLogRequest) (*api.Log, error) {
	k, part, err := parseRun(r.Run)
	if err != nil {
		return nil, err
	}
	lines, err := s.logs.Read(runlog.Run{Job: k.Job, Run: k.Run}, r.After, mostLogLines)
	if err != nil {
		return nil, err
	}
	log := &api.Log{Lines: []api.LogLine{}}
	size := 0
	for _, l := range lines {
		size += len(l.Text)
		log.Gone = size >= runlog.MaxReadBytes
		if !part || l.Part == k.Part {
			log.Lines = append(log.Lines, api.LogLine{Number: l.Number, Time: time.UnixMicro(int64(l.Number)).UTC(), Node: s.replica.NodeID(), Attempt: uint64(l.Attempt), Shard: int(l.Part), Text: l.Text})
		}
	}
	return log, nil
}

// GetLog gives what a run has written, from all nodes.
func (s *Service) GetLog(ctx context.Context, r *api.LogRequest) (*api.Log, error) {
	if r.Tail < 0 || r.Tail > mostLogLines {
		return nil, errs.Invalid("tail", r.Tail, "1 to 10000")
	}
	run, err := s.GetRun(ctx, &api.RunRequest{Run: r.Run, Stale: true})
	if err != nil {
		return nil, err
	}
	log, err := s.GetNodeLog(ctx, &api.NodeLogRequest{LogRequest: *r})
	if err != nil {
		return nil, err
	}
	log.Ended = !run.Ended.IsZero() || run.State == api.Skipped

	for _, node := range s.otherNodes() {
		ask := &api.NodeLogRequest{OnNode: operation.OnNode{Node: node}, LogRequest: *r}
		asked, stop := context.WithTimeout(ctx, 3*time.Second)
		other, err := operation.CallNode(asked, s.nodes, node, &api.GetNodeLog, ask)
		stop()
		if err != nil {
			log.Gone = true
			continue
		}
		log.Lines, log.Gone = append(log.Lines, other.Lines...), log.Gone || other.Gone
	}
	slices.SortStableFunc(log.Lines, func(a, b api.LogLine) int { return cmp.Compare(a.Number, b.Number) })
	if r.Tail > 0 && len(log.Lines) > r.Tail {
		log.Lines = log.Lines[len(log.Lines)-r.Tail:]
	}
	return log, nil
}

func (s *Service) otherNodes() (ids []string) {
	if s.nodes == nil || s.members == nil {
		return nil
	}
	for _, id := range s.members() {
		if id != s.nodes.Self() {
			ids = append(ids, id)
		}
	}
	return ids
}

// followPause is how often a reader that follows a log looks at the other nodes.
const followPause = 500 * time.Millisecond

// FollowLog gives what a run writes until it has ended.
func (s *Service) FollowLog(_ context.Context, r *api.LogRequest) (operation.Source[api.LogLine], error) {
	k, _, err := parseRun(r.Run)
	return &followedLog{s: s, run: runlog.Run{Job: k.Job, Run: k.Run}, next: *r}, err
}

type followedLog struct {
	s     *Service
	run   runlog.Run
	next  api.LogRequest
	lines []api.LogLine // that were read and not given yet
}

// Next waits for the next line.
func (f *followedLog) Next(ctx context.Context) (*api.LogLine, error) {
	if len(f.lines) == 0 {
		lines, err := f.awaitLines(ctx)
		if err != nil {
			return nil, err
		}
		f.lines, f.next.Tail = lines, 0
	}

	line := &f.lines[0]
	f.lines, f.next.After = f.lines[1:], line.Number
	return line, nil
}

// Close ends the reading.
func (*followedLog) Close() {}

var errShuttingDown = errs.New(errs.ShuttingDown, "this node is shutting down; continue on another node")

// awaitLines returns the next lines, or io.EOF if the run has ended without any.
func (f *followedLog) awaitLines(ctx context.Context) ([]api.LogLine, error) {
	var written <-chan struct{}
	unsubscribe := func() {}
	defer func() { unsubscribe() }()

	return longpoll.Until(ctx, func(ctx context.Context) ([]api.LogLine, longpoll.Wait, error) {
		unsubscribe()
		written, unsubscribe = f.s.logs.Written(f.run)

		log, err := f.s.GetLog(ctx, &f.next)
		switch {
		case err != nil:
			return nil, nil, err
		case len(log.Lines) > 0:
			return log.Lines, nil, nil
		case log.Ended:
			return nil, nil, io.EOF
		}
		return nil, longpoll.SignalOrAfter(written, f.s.clock, followPause).Unless(f.s.ended, errShuttingDown), nil
	})
}
