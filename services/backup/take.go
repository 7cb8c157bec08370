package backup

import (
	"context"
	"errors"
	"io"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
)

// write takes a backup. report hears of each part that was read.
func (s *Service) write(ctx context.Context, out io.Writer, q *api.TakeRequest, report func(done, total int64)) error {
	select {
	case s.busy <- struct{}{}:
		defer func() { <-s.busy }()
	default:
		return errs.New(errs.TooManyRequests, "this node is already taking %d backups; wait for one to finish", mostTaken)
	}

	// The file has what this node has applied: after a confirmed read that is all that was
	// acknowledged.
	view, _, err := s.Replica.View(ctx, replica.ConsistencyOf(q.Stale))
	if err != nil {
		return err
	}
	version := view.ClusterVersion()
	view.Release()

	packages := newPackageSet(s.Packages)
	if err := packages.addRecent(ctx); err != nil {
		return err
	}
	snapshot, err := s.Machine.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = snapshot.Close() }()
	if err := packages.addRecent(ctx); err != nil { // a release may have begun in between
		return err
	}

	m := &api.Manifest{ClusterVersion: version, Revision: snapshot.Revision(), Taken: s.Clock.Now().UTC().Truncate(time.Millisecond), StateBytes: snapshot.Size(), Streams: []api.Stream{}}
	s.Describe(m)
	var streams Streams
	if !q.NoStreams {
		streams = s.Streams()
	}
	if err := s.listContents(ctx, m, q, streams, packages); err != nil {
		return err
	}

	report(0, m.Bytes())
	file, err := archive.NewWriter(out, m)
	if err != nil {
		return err
	}
	paced := &pacer{ctx: ctx, to: file, perSecond: s.cfg.Load().BytesPerSecond, total: m.Bytes(), report: report, began: time.Now()}
	if err := file.Begin(archive.Section{Name: archive.State, Packed: true}); err != nil {
		return err
	}
	if _, err := snapshot.WriteTo(paced); err != nil {
		return err
	}
	if err := file.End(); err != nil {
		return err
	}

	// The state is read, so the file's pages may be used again.
	_ = snapshot.Close()
	for _, stream := range m.Streams {
		if err := saveStream(ctx, streams, stream.Name, file, paced); err != nil {
			return withoutStreams(err)
		}
	}
	for _, p := range m.Packages {
		if err := packages.save(p, file, paced); err != nil {
			return err
		}
	}
	report(paced.done, paced.done)
	return file.Close()
}

// listContents adds the streams and packages to the manifest. It rejects an incomplete backup before
// the first byte is written, so that every protocol can report the error.
func (s *Service) listContents(ctx context.Context, m *api.Manifest, q *api.TakeRequest, streams Streams, packages *packageSet) (err error) {
	if streams != nil {
		if m.Streams, m.LeftOut, err = s.awaitStreams(ctx, streams, q.Stale); err != nil {
			if !q.AllowIncomplete || ctx.Err() != nil {
				return withoutStreams(err)
			}
			m.Streams, m.LeftOut = []api.Stream{}, nil
			m.LeftOutOther = []string{"all JetStream streams: " + errs.From(err).Message}
		}
	}
	if s.OutOfReach != nil {
		others, err := s.OutOfReach(ctx, !q.NoStreams)
		if err != nil {
			return err
		}
		m.LeftOutOther = append(m.LeftOutOther, others...)
	}

	if err := packages.describe(ctx, m, s.Logger); err != nil || q.AllowIncomplete {
		return err
	}
	return m.CheckComplete()
}

// JetStream elects leaders of its own, some seconds after the cluster has one.
const (
	streamsPatience = 20 * time.Second
	streamsPause    = 100 * time.Millisecond
)

// awaitStreams lists the streams when JetStream answers for all of them. A stale backup asks once, since
// there may be no majority to wait for.
func (s *Service) awaitStreams(ctx context.Context, from Streams, stale bool) (_ []api.Stream, missing []string, _ error) {
	for began := time.Now(); ; {
		all, missing, err := from.ListStreams(ctx)
		mayCome := len(missing) > 0 || errs.Has(err, errs.Unavailable)
		if !mayCome || stale || time.Since(began) >= streamsPatience {
			if err == nil && len(missing) > 0 {
				s.Logger.Warn("streams cannot be backed up, because none of their nodes responded", "streams", missing)
			}
			return all, missing, err
		}

		if !sleep.For(ctx, streamsPause) {
			return nil, nil, errs.From(ctx.Err())
		}
	}
}

func withoutStreams(err error) error {
	e := errs.From(err)
	return errs.New(e.Code, "the JetStream streams cannot be backed up: %s; use --no-streams to exclude them", e.Message).Wrap(err)
}

// saveStream adds a stream, unless somebody has deleted it meanwhile.
func saveStream(ctx context.Context, from Streams, name string, file *archive.Writer, content io.Writer) error {
	begun := false
	err := from.SaveStream(ctx, name, func(head []byte) error {
		begun = true
		return file.Begin(archive.Section{Name: archive.Stream, Head: head})
	}, content)
	if errs.Has(err, errs.NotFound) && !begun {
		return nil
	}
	if err != nil {
		return err
	}
	return file.End()
}

// pacer passes content on at a limited rate, and tells how far it is.
type pacer struct {
	ctx         context.Context
	to          io.Writer
	perSecond   int64
	done, total int64
	told        int64
	report      func(done, total int64)
	began       time.Time
}

// paceStep is the shortest rest: shorter ones cost more than they spare.
const paceStep = 5 * time.Millisecond

// catchUp is for how long a backup that was held up may be faster afterwards.
const catchUp = 50 * time.Millisecond

func (p *pacer) Write(b []byte) (int, error) {
	if err := p.ctx.Err(); err != nil {
		return 0, errs.From(err)
	}
	n, err := p.to.Write(b)
	p.done += int64(n)
	if p.done-p.told >= 1<<20 {
		p.told = p.done
		p.report(p.done, max(p.total, p.done))
	}
	if err != nil || p.perSecond == 0 {
		return n, err
	}

	due := time.Duration(float64(p.done) / float64(p.perSecond) * float64(time.Second))
	ahead := due - time.Since(p.began)
	if ahead < -catchUp {
		p.began = p.began.Add(-ahead - catchUp)
	}
	if ahead > paceStep && !sleep.For(p.ctx, ahead) {
		return n, errs.From(p.ctx.Err())
	}
	return n, nil
}

// chunkBytes is the size of the parts in which a backup travels.
const chunkBytes = 128 << 10

// readerPatience is how long a backup waits for a reader that takes nothing: it keeps pages of the
// state file from being used again.
const readerPatience = time.Minute

// Take gives a backup, part by part.
func (s *Service) Take(ctx context.Context, q *api.TakeRequest) (operation.Source[api.Chunk], error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	t := &taking{ctx: ctx, cancel: cancel, chunks: make(chan *api.Chunk), ended: make(chan struct{})}
	go func() {
		defer close(t.ended)
		defer context.AfterFunc(s.ctx, cancel)()
		err := s.write(ctx, t, q, func(done, total int64) { t.next.Done, t.next.Total = done, total })
		if err == nil {
			err = t.send()
		}

		if err != nil && ctx.Err() == nil {
			s.Logger.Warn("a backup requested by a client failed", "error", err)
		}
		if t.err = err; err == nil {
			t.err = io.EOF
		}
	}()
	return t, nil
}

// taking is a backup on its way to a reader.
type taking struct {
	ctx    context.Context
	cancel context.CancelFunc
	chunks chan *api.Chunk
	ended  chan struct{}
	err    error // valid when ended

	next api.Chunk // the writer's own
}

// Write implements io.Writer for the goroutine that takes the backup.
func (t *taking) Write(p []byte) (n int, err error) {
	for n < len(p) {
		if t.next.Bytes == nil {
			t.next.Bytes = make([]byte, 0, chunkBytes)
		}
		take := min(len(p)-n, chunkBytes-len(t.next.Bytes))
		t.next.Bytes = append(t.next.Bytes, p[n:n+take]...)
		n += take
		if len(t.next.Bytes) == chunkBytes {
			if err := t.send(); err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

func (t *taking) send() error {
	chunk := t.next
	t.next.Bytes = nil // the reader has it
	patience := time.NewTimer(readerPatience)
	defer patience.Stop()
	select {
	case t.chunks <- &chunk:
		return nil
	case <-t.ctx.Done():
		return errs.From(t.ctx.Err())
	case <-patience.C:
		return errs.New(errs.DeadlineExceeded, "the backup was aborted: the client read nothing for %s", readerPatience)
	}
}

// Next implements operation.Source.
func (t *taking) Next(ctx context.Context) (*api.Chunk, error) {
	select {
	case chunk := <-t.chunks:
		return chunk, nil
	case <-t.ended:
		return nil, t.err
	case <-ctx.Done():
		return nil, errs.From(ctx.Err())
	}
}

// Close implements operation.Source.
func (t *taking) Close() {
	t.cancel()
	<-t.ended
}

// Save writes a backup into the folder now.
func (s *Service) Save(ctx context.Context, q *api.SaveRequest) (*api.File, error) {
	cfg := s.cfg.Load()
	if cfg.Dir == "" {
		return nil, errs.New(errs.FailedPrecond, "this node has no backup directory; set backup.dir, or download a backup with `nekoq backup FILE`")
	}
	file, err := s.save(ctx, cfg, q.AllowIncomplete, func(done, total int64) { console.Report(ctx, done, total) })
	s.noteOutcome(cfg.outcome(file, err))
	if errors.Is(err, context.Canceled) {
		err = errs.From(err)
	}
	return file, err
}
