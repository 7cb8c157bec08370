package system

import (
	"context"
	"log/slog"
	"strings"

	"nekoq/internal/longpoll"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
	"nekoq/services/telemetry"
)

const (
	defaultLines = 200
	maxLines     = 5000
)

// ReadLog gives the last lines of this node's log.
func (s *Service) ReadLog(_ context.Context, q *api.LogRequest) (*api.Log, error) {
	f, err := lineFilter(q)
	if err != nil {
		return nil, err
	}
	lines, upTo, _ := s.Log.Read(f)
	out := &api.Log{Lines: make([]api.LogLine, len(lines)), Last: upTo}
	for i := range lines {
		out.Lines[i] = lineOf(&lines[i])
	}
	return out, nil
}

func lineFilter(q *api.LogRequest) (f telemetry.LineFilter, err error) {
	f = telemetry.LineFilter{After: q.After, Level: slog.LevelDebug, Words: q.Query, Limit: q.Limit}
	if q.Level != "" {
		f.Level, err = telemetry.ParseLevel(q.Level)
	}
	switch {
	case err != nil:
		return f, errs.Invalid("level", q.Level, "debug, info, warn or error")
	case q.Limit < 0 || q.Limit > maxLines:
		return f, errs.Invalid("limit", q.Limit, "1 to 5000")
	case q.Limit == 0:
		f.Limit = defaultLines
	}
	return f, nil
}

func lineOf(l *telemetry.Line) api.LogLine {
	out := api.LogLine{Number: l.Number, Time: l.Time, Level: strings.ToLower(l.Level.String()), Text: l.Message}
	for _, a := range l.Attributes {
		out.Attributes = append(out.Attributes, api.LogAttribute(a))
	}
	return out
}

// FollowLog begins with the last lines and goes on with each new one.
func (s *Service) FollowLog(_ context.Context, q *api.LogRequest) (operation.Source[api.LogLine], error) {
	f, err := lineFilter(q)
	if err != nil {
		return nil, err
	}
	return &follower{log: s.Log, filter: f}, nil
}

// follower reads on where it has been.
type follower struct {
	log    *telemetry.Tail
	filter telemetry.LineFilter
	lines  []telemetry.Line
}

func (f *follower) Next(ctx context.Context) (*api.LogLine, error) {
	return longpoll.Until(ctx, func(context.Context) (*api.LogLine, longpoll.Wait, error) {
		if len(f.lines) == 0 {
			var written <-chan struct{}
			if f.lines, f.filter.After, written = f.log.Read(f.filter); len(f.lines) == 0 {
				return nil, longpoll.Signal(written), nil
			}
		}

		line := lineOf(&f.lines[0])
		f.lines = f.lines[1:]
		return &line, nil, nil
	})
}

func (f *follower) Close() {}
