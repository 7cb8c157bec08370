package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/sleep"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/errs"
)

// Source reads the files that a pattern matches.
var Source = connector.SourceDriver{Open: openSource, Check: checkSource}

const (
	sourceField = "source.file.path"

	pollInterval = 250 * time.Millisecond
	// pausePerFile lengthens the interval for very large directories.
	pausePerFile = 100 * time.Microsecond
)

// source works in rounds: it scans for files, then reads each up to the size that it had. So a busy
// file does not starve the others, and a rotated file is finished before its successor.
type source struct {
	status
	commits      leader.Signal // wakes a Read that waits to move files
	stopWatching func()

	reading sync.Mutex // guards the rest against the watcher
	tracker
	round    []turn
	fruitful bool // the round has had records
	copying  bool

	scanned    time.Time
	minPause   time.Duration
	scanFailed bool

	batches uint64            // how many have been made
	last    []byte            // position of the last one
	ready   []connector.Batch // made, but not returned yet
}

func newSource(env connector.Env) (s *source, err error) {
	spec := env.Task.Spec.Source.File
	if err := checkPath(env.Dir, sourceField, spec.Path); err != nil {
		return nil, err
	}
	pattern := path.Clean(spec.Path)
	if _, err := path.Match(pattern, ""); err != nil || strings.Contains(pattern, "**") {
		return nil, errs.Invalid(sourceField, spec.Path, "a pattern with *, ? and [a-z], each within one directory level")
	}

	s = &source{tracker: tracker{env: env, lister: lister{root: env.Dir, spec: spec, pattern: pattern}, rewritten: map[fileID]uint64{}}}
	if sink := env.Task.Spec.Sink.File; sink != nil {
		s.lister.sink = path.Clean(sink.Path)
	}
	if spec.Move != nil {
		s.drop = &dropFolder{to: path.Clean(spec.Move.To), settle: cmp.Or(time.Duration(spec.Move.Settle), defaultSettle)}
		s.commits = leader.NewSignal()
	}
	if spec.Multiline != nil {
		s.joiner, err = newJoiner(spec.Multiline)
	}
	return s, err
}

func openSource(ctx context.Context, env connector.Env, position []byte) (connector.Source, error) {
	s, err := newSource(env)
	if err != nil {
		return nil, err
	}

	switch {
	case len(position) > 0:
		err = s.resume(ctx, position)
	case env.Task.Token == 0 && s.drop != nil:
		err = errors.New("files are moved away once they are read, so a pipeline with move cannot be verified")
	case len(env.Task.Position) > 0:
		err = s.rewind(ctx, env.Task.Position)
	default:
		err = s.begin(ctx)
	}
	if err != nil {
		s.Close()
		return nil, err
	}

	s.startRound()
	s.publish()
	if env.Task.Spec.Follows() {
		s.watch(ctx)
	}
	return s, nil
}

func (s *source) resume(ctx context.Context, position []byte) error {
	if err := s.restore(position); err != nil {
		return err
	}
	s.last = position
	return s.scan(ctx)
}

// rewind starts a verification, whose records must have the IDs that the pipeline gave them.
func (s *source) rewind(ctx context.Context, position []byte) error {
	if err := s.resume(ctx, position); err != nil {
		return err
	}
	for _, r := range s.files {
		if r.file != nil {
			r.At, r.Checksum = progress{}, 0
			r.set(finished|overflowing, false)
			r.wake()
		}
	}
	return nil
}

// begin finds the starting position.
func (s *source) begin(ctx context.Context) error {
	spec := &s.env.Task.Spec
	if err := s.scan(ctx); err != nil {
		return err
	}
	if i := slices.IndexFunc(s.backlog.problems, func(err error) bool { return errors.Is(err, errTooManyFiles) }); i >= 0 {
		return s.backlog.problems[i]
	}
	if len(s.files) == 0 && len(s.backlog.waits) == 0 && !spec.Follows() {
		if err := s.failure(); err != nil {
			return err
		}
		return fmt.Errorf("no file in the runtime's directory matches %s", s.lister.pattern)
	}

	// Only reading finds the line number, and the end of the last complete record.
	s.copying = spec.Copies()
	for _, r := range s.files {
		for !s.copying && r.pending {
			r.end = max(r.end, idle)
			if r.is(compressed) {
				r.end = closed
			}
			if _, err := s.readFile(ctx, r, api.MaxBatchRecords); err != nil {
				return err
			}
		}
	}
	s.emit(&draft{})
	return nil
}

// watch scans while Read is not called, as when the sink is blocked. An open file can be read even after its removal.
func (s *source) watch(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	s.stopWatching = func() { cancel(); watcher.Wait() }

	watcher.Go(func() {
		for sleep.For(ctx, pollInterval) {
			s.reading.Lock()
			if time.Since(s.scanned) >= 2*max(s.minPause, pollInterval) {
				_ = s.scan(ctx) // an error that lasts fails the next scan of Read
				s.publish()
			}
			s.reading.Unlock()
		}
	})
}

func (s *source) scan(ctx context.Context) error {
	if s.drop != nil {
		if err := s.moveCommitted(s.lastCommitted()); err != nil {
			return err
		}
	}
	effort, err := s.update(ctx)
	s.scanned, s.minPause, s.scanFailed = time.Now(), time.Duration(effort)*pausePerFile, err != nil
	return err
}

// untilNextScan has a short pause after a round with records, because more may have been written meanwhile.
func (s *source) untilNextScan() time.Duration {
	if s.fruitful {
		return s.minPause - time.Since(s.scanned)
	}
	return max(s.minPause, pollInterval) - time.Since(s.scanned)
}

func (s *source) Read(ctx context.Context) (connector.Batch, error) {
	for {
		b, pause, err := s.next(ctx)
		if b.Position != nil || err != nil {
			return b, err
		}
		select {
		case <-time.After(pause):
		case <-s.commits:
		case <-ctx.Done():
			return connector.Batch{}, ctx.Err()
		}
	}
}

// next returns a batch, or else how long to wait for one.
func (s *source) next(ctx context.Context) (b connector.Batch, pause time.Duration, err error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	defer s.publish()

	if len(s.ready) == 0 && len(s.round) > 0 {
		err = s.readRound(ctx)
	}
	if len(s.ready) == 0 && err == nil {
		s.copying = s.copying && s.hasWork()
		if !s.env.Task.Spec.Follows() && !s.hasWork() {
			return b, 0, cmp.Or(s.failure(), io.EOF)
		}
		if pause := s.untilNextScan(); pause > 0 && s.drop == nil {
			return b, pause, nil
		}
		if err = s.scan(ctx); err == nil {
			s.startRound()
			err = s.readRound(ctx)
		}
	}

	switch {
	case len(s.ready) > 0:
		b = s.ready[0]
		s.ready = slices.Delete(s.ready, 0, 1)
		return b, 0, nil
	case errors.Is(err, errChanged):
		return b, pollInterval, nil
	}
	return b, s.untilNextScan(), err
}

// hasWork reports whether the copy goes on after a round.
func (s *source) hasWork() bool {
	if s.scanFailed {
		return true
	}
	if s.drop == nil {
		return slices.ContainsFunc(s.files, func(r *reader) bool { return r.truncated })
	}
	return len(s.backlog.waits) > 0 || (s.backlog.queued > 0 && len(s.files) < maxTrackedFiles) ||
		slices.ContainsFunc(s.files, func(r *reader) bool { return r.problem == nil && (r.file != nil || r.truncated) })
}

// failure returns the error of a copy that has left files out.
func (s *source) failure() error {
	if problems := s.allProblems(); len(problems) > 0 {
		return errors.New(summarize(problems))
	}
	return nil
}

func (s *source) publish() {
	var behind time.Time
	if i := slices.IndexFunc(s.files, func(r *reader) bool { return r.pending && r.unread() > 0 }); i >= 0 {
		behind = time.Unix(0, s.files[i].Modified)
	}
	p := s.progress()
	p.Copying = s.copying
	s.show(p, behind)
}

func (s *source) Committed(position []byte) {
	for _, b := range s.commit(position) {
		if b.loss != "" {
			s.env.Warn(errors.New(b.loss))
		}
	}
	s.commits.Notify()
}

func (s *source) Close() error {
	if s.stopWatching != nil {
		s.stopWatching()
	}
	s.close()
	return nil
}
