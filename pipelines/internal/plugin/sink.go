package plugin

import (
	"cmp"
	"context"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// Sink writes to a plug-in.
var Sink = connector.SinkDriver{
	Open: func(ctx context.Context, env connector.Env) (connector.Sink, error) {
		c, _, err := open(ctx, env, env.Task.Spec.Sink.Plugin, "sink", request{Type: "open"})
		if err != nil {
			return nil, err
		}
		return &sink{conn: c, limit: 1}, nil
	},
	Check: func(ctx context.Context, env connector.Env) []api.Problem {
		return check(ctx, env, env.Task.Spec.Sink.Plugin, "sink")
	},
}

const (
	// requestTime is about how long a sink should work on one request, so that a stop or a failure repeats little.
	requestTime = time.Second
	// maxGrowth limits how much larger a request is than the one before.
	maxGrowth = 32
)

type sink struct {
	*conn
	limit   int           // records in the next request
	fastest time.Duration // of all requests
}

func (s *sink) Write(ctx context.Context, b connector.Batch) (written int, err error) {
	if len(b.Records) == 0 {
		return 0, s.broken
	}

	b.Records = b.Records[:min(len(b.Records), s.limit)]
	began := time.Now()
	r, err := s.call(ctx, recordsRequest(b.Records), "ok")
	switch {
	case err == nil:
		s.resize(len(b.Records), time.Since(began))
		return len(b.Records), nil
	case r == nil || r.Index == nil:
		s.limit = max(len(b.Records)/2, 1)
		return 0, err
	case *r.Index < 0 || *r.Index >= len(b.Records):
		return 0, s.fail("an error has the index %d: want 0 to %d", *r.Index, len(b.Records)-1)
	}
	return *r.Index, connector.Rejected{{Index: *r.Index, Err: err}}
}

// resize sets the limit from the time that a request has taken. It allows for the fixed cost of a request, which
// smaller requests would only multiply.
func (s *sink) resize(records int, elapsed time.Duration) {
	elapsed = max(elapsed, time.Microsecond)
	s.fastest = min(cmp.Or(s.fastest, elapsed), elapsed)
	fit := int(time.Duration(records) * (requestTime + 2*s.fastest) / elapsed)
	s.limit = max(min(fit, maxGrowth*s.limit, api.MaxBatchRecords), 1)
}
