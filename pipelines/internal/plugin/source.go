package plugin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"nekoq/internal/wake"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// idleInterval is the shortest time between two reads that find nothing.
const idleInterval = 100 * time.Millisecond

// Source reads from a plug-in.
var Source = connector.SourceDriver{
	Open: openSource,
	Check: func(ctx context.Context, env connector.Env) []api.Problem {
		return check(ctx, env, env.Task.Spec.Source.Plugin, "source")
	},
}

type source struct {
	*conn
	invalid   *connector.Kind // of records that are not CloudEvents
	limit     int             // of records in a batch
	position  string
	announce  bool // the starting position is yet to be returned
	ended     bool
	committed atomic.Value // string
	waiting   atomic.Value // string
}

func openSource(ctx context.Context, env connector.Env, position []byte) (connector.Source, error) {
	c, opened, err := open(ctx, env, env.Task.Spec.Source.Plugin, "source", request{Type: "open", Position: string(position)})
	if err != nil {
		return nil, err
	}

	s := &source{
		conn: c, limit: env.MaxRecords(), position: string(position), announce: len(position) == 0,
		invalid: connector.NewKind("/pipelines/"+env.Task.Pipeline, "plugin.invalid", "application/octet-stream"),
	}
	s.Committed(position)
	if s.announce {
		if err := s.advance(opened.Position); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *source) advance(position string) error {
	if position == "" || len(position) > api.MaxPositionBytes {
		return s.fail("a position has %d bytes: want a string of 1 to %d", len(position), api.MaxPositionBytes)
	}
	s.position = position
	return nil
}

func (s *source) Read(ctx context.Context) (connector.Batch, error) {
	if s.announce {
		s.announce = false
		return connector.Batch{Position: []byte(s.position)}, nil
	}

	for !s.ended {
		next := time.After(idleInterval)
		r, err := s.call(ctx, request{Type: "read", Limit: s.limit, Committed: s.committed.Load().(string)}, "records")
		if err != nil {
			return connector.Batch{}, err
		}
		s.waiting.Store(r.Waiting)
		s.ended = r.End
		if len(r.Records) > 0 || (r.Position != "" && r.Position != s.position) {
			return s.batchOf(r)
		}

		if !wake.Wait(ctx, next) {
			return connector.Batch{}, ctx.Err()
		}
	}
	return connector.Batch{}, io.EOF
}

func (s *source) batchOf(r *response) (connector.Batch, error) {
	if len(r.Records) > s.limit {
		return connector.Batch{}, s.fail("a response has %d records, and the limit is %d", len(r.Records), s.limit)
	}
	if r.Position == s.position {
		return connector.Batch{}, s.fail("a response has records but the previous position: it must have the position after its last record")
	}
	if err := s.advance(r.Position); err != nil {
		return connector.Batch{}, err
	}

	records := make([]connector.Record, len(r.Records))
	for i, event := range r.Records {
		var err error
		if records[i], err = s.recordOf(event); err != nil {
			records[i] = s.invalid.Record(fmt.Sprintf("%x", sha256.Sum256(event)), "", event)
			records[i].Err = err
		}
	}
	return connector.Batch{Records: records, Position: []byte(s.position)}, nil
}

// Committed notes the position for the next read request.
func (s *source) Committed(position []byte) { s.committed.Store(string(position)) }

func (s *source) Progress() (p api.Progress) {
	if reason, _ := s.waiting.Load().(string); reason != "" {
		p.Waiting = s.reported(reason).Error()
	}
	return p
}
