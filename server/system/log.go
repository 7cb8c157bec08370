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

// ReadLog returns matching lines of this node's log: those after req.After if it is set, and otherwise
// the last lines.
func (s *Service) ReadLog(_ context.Context, req *api.LogRequest) (*api.Log, error) {
	f, err := lineFilter(req)
	if err != nil {
		return nil, err
	}
	lines, last, _ := s.Log.Read(f)
	out := &api.Log{Lines: make([]api.LogLine, len(lines)), Last: last}
	for i := range lines {
		out.Lines[i] = toAPILine(&lines[i])
	}
	return out, nil
}

func lineFilter(req *api.LogRequest) (f telemetry.LineFilter, err error) {
	f = telemetry.LineFilter{After: req.After, Level: slog.LevelDebug, Words: req.Query, Limit: req.Limit}
	if req.Level != "" {
		f.Level, err = telemetry.ParseLevel(req.Level)
	}
	switch {
	case err != nil:
		return f, errs.Invalid("level", req.Level, "debug, info, warn or error")
	case req.Limit < 0 || req.Limit > maxLines:
		return f, errs.Invalid("limit", req.Limit, "1 to 5000")
	case req.Limit == 0:
		f.Limit = defaultLines
	}
	return f, nil
}

func toAPILine(l *telemetry.Line) api.LogLine {
	out := api.LogLine{Number: l.Number, Time: l.Time, Level: strings.ToLower(l.Level.String()), Text: l.Message}
	for _, a := range l.Attributes {
		out.Attributes = append(out.Attributes, api.LogAttribute(a))
	}
	return out
}

// FollowLog streams the lines that ReadLog would return, and then each later matching line.
func (s *Service) FollowLog(_ context.Context, req *api.LogRequest) (operation.Source[api.LogLine], error) {
	f, err := lineFilter(req)
	if err != nil {
		return nil, err
	}
	return &logStream{log: s.Log, filter: f}, nil
}

// logStream is the source of FollowLog. filter.After is its position in the log, and lines holds the
// lines that were read but not yet returned.
type logStream struct {
	log    *telemetry.Tail
	filter telemetry.LineFilter
	lines  []telemetry.Line
}

func (s *logStream) Next(ctx context.Context) (*api.LogLine, error) {
	return longpoll.Until(ctx, func(context.Context) (*api.LogLine, longpoll.Wait, error) {
		if len(s.lines) == 0 {
			var written <-chan struct{}
			if s.lines, s.filter.After, written = s.log.Read(s.filter); len(s.lines) == 0 {
				return nil, longpoll.Signal(written), nil
			}
		}

		line := toAPILine(&s.lines[0])
		s.lines = s.lines[1:]
		return &line, nil, nil
	})
}

func (s *logStream) Close() {}
