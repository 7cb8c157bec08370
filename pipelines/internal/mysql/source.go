package mysql

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

// Source copies tables and follows the binary log. It creates nothing on the server.
var Source = connector.SourceDriver{Open: openSource, Check: checkSource}

type source struct {
	ctx     context.Context // of the follower
	session session
	encoder encoder
	tables  []*table
	// foldCase is set if the server's table names are case-insensitive.
	foldCase bool

	position position
	// unannounced is set until a new starting position has been returned.
	unannounced bool
	cursor      cursor

	copying  atomic.Bool
	follower atomic.Pointer[follower]
}

func newSource(ctx context.Context, env connector.Env) (*source, error) {
	server, err := newServer(env, env.Task.Spec.Source.MySQL.URL.Value)
	if err != nil {
		return nil, err
	}
	s := &source{ctx: ctx}
	s.session.server, s.encoder.charsets.session.server = server, server
	return s, nil
}

func openSource(ctx context.Context, env connector.Env, stored []byte) (connector.Source, error) {
	s, err := newSource(ctx, env)
	if err != nil {
		return nil, err
	}
	spec := &env.Task.Spec
	if s.unannounced = len(stored) == 0; !s.unannounced {
		if err := json.Unmarshal(stored, &s.position); err != nil {
			return nil, needsReset(env, "the position is invalid: %w", err)
		}
	} else if spec.Copies() {
		s.position.Copy = &copyPosition{}
	}

	err = s.session.do(ctx, func(c *conn) error {
		problems, err := s.inspect(ctx, c)
		switch {
		case err != nil:
		case len(problems) > 0:
			err = problemError(problems[0])
		case spec.Follows() && s.unannounced:
			s.position.Flavor = c.flavor()
			s.position.GTIDs, err = visibleGTIDs(ctx, c)
		case spec.Follows():
			_, err = checkPosition(ctx, env, c, s.position)
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	for _, p := range s.cascadeProblems() {
		env.Logger.Warn("the pipeline may miss changes", "reason", p.Message, "fix", p.Fix)
	}
	s.copying.Store(s.position.Copy != nil)
	return s, nil
}

func (s *source) Read(ctx context.Context) (connector.Batch, error) {
	switch {
	case s.unannounced:
		s.unannounced = false
		return connector.Batch{Position: s.position.encode()}, nil
	case s.position.Copy != nil:
		return s.copyChunk(ctx)
	case !s.session.env.Task.Spec.Follows():
		return connector.Batch{}, io.EOF
	}

	if s.follower.Load() == nil {
		s.follower.Store(follow(s))
	}
	return s.follower.Load().buffer.take(ctx)
}

func (s *source) copyChunk(ctx context.Context) (connector.Batch, error) {
	at := *s.position.Copy
	if at.Table < 0 || at.Table >= len(s.tables) {
		return connector.Batch{}, needsReset(s.session.env, "the position is in a table that the pipeline does not have")
	}

	var records []connector.Record
	err := s.session.do(ctx, func(c *conn) (err error) {
		records, at, err = s.readChunk(ctx, c, *s.position.Copy)
		return err
	})
	if err != nil {
		return connector.Batch{}, err
	}

	if s.position.Copy = &at; at.Table == len(s.tables) {
		s.position.Copy = nil
		s.copying.Store(false)
	}
	return connector.Batch{Records: records, Position: s.position.encode()}, nil
}

func (s *source) readChunk(ctx context.Context, c *conn, at copyPosition) (records []connector.Record, next copyPosition, err error) {
	env := s.session.env
	for _, sql := range []string{"SET TRANSACTION ISOLATION LEVEL READ COMMITTED", "START TRANSACTION READ ONLY"} {
		if _, err := c.exec(ctx, sql); err != nil {
			return nil, at, err
		}
	}
	t, err := describe(ctx, c, s.tables[at.Table].tableName, s.tables[at.Table])
	if err != nil {
		return nil, at, err
	}
	if problem, ok := t.sourceProblem(); ok {
		return nil, at, problemError(problem)
	}
	if at.After != nil && (at.Key != t.keySignature() || len(at.After) != len(t.key)) {
		return nil, at, needsReset(env, "the primary key of table %s has changed during the copy", t)
	}
	s.tables[at.Table], s.cursor.table, s.cursor.after = t, t, at.After

	changes := change.NewTable(env.Task.Pipeline, t.schema, t.name, changeColumns(t.columns), t.key)
	s.cursor.limit = min(cmp.Or(s.cursor.limit, firstChunkRows), env.MaxRecords())
	done, err := s.cursor.next(ctx, c, &s.encoder, func(row *change.Row, bad error) int {
		digest := sha256.Sum256(fmt.Appendf(nil, "%x", s.cursor.after))
		record := changes.Record(change.Read, fmt.Sprintf("copy:%d:%d:%x", env.Task.Epoch, at.Table, digest[:16]), nil, row)
		records = append(records, checked(record, bad))
		return record.Size()
	})
	if err != nil {
		return nil, at, err
	}
	if _, err := c.exec(ctx, "COMMIT"); err != nil {
		return nil, at, err
	}

	if done {
		s.cursor = cursor{}
		return records, copyPosition{Table: at.Table + 1}, nil
	}
	return records, copyPosition{Table: at.Table, Key: t.keySignature(), After: s.cursor.after}, nil
}

// keySignature describes what determines the order of the rows.
func (t *table) keySignature() string {
	var parts []string
	for i, index := range t.key {
		c := &t.columns[index]
		parts = append(parts, fmt.Sprintf("%s %s %s %t", c.name, c.dataType, c.collation, t.descending[i]))
	}
	return strings.Join(parts, ",")
}

// checked marks a record as bad if there is a reason or it is too large.
func checked(r connector.Record, bad error) connector.Record {
	r.Err = bad
	if len(r.Data) > api.MaxRecordBytes {
		r.Err = fmt.Errorf("the change has %d bytes, and the limit is %d; the record has its beginning", len(r.Data), api.MaxRecordBytes)
		r.Data = slices.Clone(r.Data[:maxInvalidBytes])
	}
	return r
}

// Committed has nothing to tell the server, which purges its binary log regardless of readers.
func (s *source) Committed(position []byte) {
	if f := s.follower.Load(); f != nil {
		f.buffer.committed(position)
	}
}

func (s *source) Progress() api.Progress {
	p := api.Progress{Copying: s.copying.Load()}
	if f := s.follower.Load(); f != nil {
		p.Lag = f.buffer.lag()
	}
	return p
}

func (s *source) Close() error {
	if f := s.follower.Load(); f != nil {
		f.stop()
	}
	s.session.close()
	s.encoder.charsets.session.close()
	return nil
}
