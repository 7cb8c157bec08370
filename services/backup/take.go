package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"nekoq/internal/backup/upload"
	"nekoq/internal/sleep"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// writeBackup writes a backup to out, and calls report with the progress in bytes.
func (s *Service) writeBackup(ctx context.Context, out io.Writer, req *api.TakeRequest, report func(done, total int64)) error {
	o := fileOptions{withPackages: true, perSecond: s.cfg.Load().BytesPerSecond, report: report}
	return s.take(ctx, req, o, func(_ *api.Manifest, _ uint64, write func(io.Writer) error) error { return write(out) })
}

type fileOptions struct {
	withPackages bool  // otherwise only the manifest names them
	perSecond    int64 // 0 means no limit
	report       func(done, total int64)
}

// take takes a snapshot and lists the other contents of a backup, which sink may then write.
func (s *Service) take(ctx context.Context, req *api.TakeRequest, o fileOptions, sink upload.Sink) error {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	default:
		return errs.New(errs.TooManyRequests, "this node is already taking %d backups; wait for one to finish", maxConcurrentBackups)
	}

	// The snapshot holds what this node has applied. After a linearizable read, that includes every
	// acknowledged write.
	version, err := replica.Read(ctx, s.Replica, replica.ConsistencyOf(req.Stale), (*state.View).ClusterVersion)
	if err != nil {
		return err
	}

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

	m := &api.Manifest{
		ClusterVersion: version,
		Revision:       snapshot.Revision(),
		Taken:          s.Clock.Now().UTC().Truncate(time.Millisecond),
		StateBytes:     snapshot.Size(),
		Streams:        []api.Stream{},
	}
	s.Describe(m)
	var streams Streams
	if !req.NoStreams {
		streams = s.Streams()
	}
	if err := s.listContents(ctx, m, req, streams, packages); err != nil {
		return err
	}

	return sink(m, snapshot.Index(), func(out io.Writer) error { return s.writeFile(ctx, out, o, m, snapshot, streams, packages) })
}

func (s *Service) writeFile(
	ctx context.Context, out io.Writer, o fileOptions, m *api.Manifest, snapshot *state.Snapshot, streams Streams, packages *packageSet,
) error {
	o.report(0, m.Bytes())
	file, err := archive.NewWriter(out, m)
	if err != nil {
		return err
	}
	paced := &pacer{ctx: ctx, dst: file, perSecond: o.perSecond, total: m.Bytes(), report: o.report, start: time.Now()}
	if err := file.Begin(archive.Section{Name: archive.State, Packed: true}); err != nil {
		return err
	}
	if _, err := snapshot.WriteCleanTo(paced); err != nil {
		return err
	}
	if err := file.End(); err != nil {
		return err
	}

	// Close the snapshot early, so that the state file's pages can be reused.
	_ = snapshot.Close()
	for _, stream := range m.Streams {
		if err := s.saveStream(ctx, streams, stream.Name, m, file, paced); err != nil {
			return err
		}
	}
	if o.withPackages {
		for _, p := range m.Packages {
			if err := packages.save(p, file, paced); err != nil {
				return err
			}
		}
	}
	o.report(paced.done, paced.done)
	return file.Close()
}

// listContents adds the streams and packages to the manifest. It rejects an incomplete backup before
// the first byte is written, so that every protocol can report the error.
func (s *Service) listContents(
	ctx context.Context, m *api.Manifest, req *api.TakeRequest, streams Streams, packages *packageSet,
) error {
	unreachable, err := s.outOfReach(ctx, req)
	if err != nil {
		return err
	}
	for streams != nil {
		m.LeftOutOther = nil
		if m.Streams, m.LeftOut, err = s.awaitStreams(ctx, streams, req.Stale); err != nil {
			if !req.AllowIncomplete || ctx.Err() != nil {
				return streamsError(err)
			}
			m.Streams, m.LeftOut = []api.Stream{}, nil
			m.LeftOutOther = []string{"all JetStream streams: " + errs.From(err).Message}
		}

		// The list lacks streams that came within reach while it was made.
		before := len(unreachable)
		if unreachable, err = s.outOfReach(ctx, req); err != nil {
			return err
		} else if len(unreachable) >= before {
			break
		}
	}
	for _, stream := range m.Streams {
		if _, isDamaged := s.damaged.Load(stream.Name); isDamaged && req.AllowIncomplete { // otherwise this backup checks it again
			m.LeftOutOther = append(m.LeftOutOther, damageOf(stream.Name))
		}
	}
	m.LeftOutOther = append(m.LeftOutOther, unreachable...)

	if err := packages.addToManifest(ctx, m, s.Logger); err != nil || req.AllowIncomplete {
		return err
	}
	return m.CheckComplete()
}

func (s *Service) outOfReach(ctx context.Context, req *api.TakeRequest) ([]string, error) {
	if s.OutOfReach == nil {
		return nil, nil
	}
	return s.OutOfReach(ctx, !req.NoStreams)
}

// JetStream elects leaders of its own, some seconds after the cluster has one.
const (
	streamsTimeout      = 20 * time.Second
	streamsPollInterval = 100 * time.Millisecond
)

// awaitStreams lists the streams, waiting up to streamsTimeout for all of them to respond. A stale backup
// tries only once, since there may be no majority to wait for.
func (s *Service) awaitStreams(ctx context.Context, streams Streams, stale bool) (_ []api.Stream, missing []string, _ error) {
	for start := time.Now(); ; {
		all, missing, err := streams.ListStreams(ctx)
		transient := len(missing) > 0 || errs.Has(err, errs.Unavailable)
		if !transient || stale || time.Since(start) >= streamsTimeout {
			if err == nil && len(missing) > 0 {
				s.Logger.Warn("streams cannot be backed up, because none of their nodes responded", "streams", missing)
			}
			return all, missing, err
		}

		if !sleep.For(ctx, streamsPollInterval) {
			return nil, nil, errs.From(ctx.Err())
		}
	}
}

func streamsError(err error) error {
	e := errs.From(err)
	return errs.New(e.Code, "the JetStream streams cannot be backed up: %s; use --no-streams to exclude them", e.Message).Wrap(err)
}

// saveStream writes a stream's section. It skips a stream that was deleted since it was listed.
func (s *Service) saveStream(ctx context.Context, streams Streams, name string, m *api.Manifest, file *archive.Writer, content io.Writer) error {
	begun := false
	err := streams.SaveStream(ctx, name, func(head []byte) error {
		begun = true
		return file.Begin(archive.Section{Name: archive.Stream, Head: head})
	}, content)

	switch {
	case errs.Has(err, errs.NotFound) && !begun:
		return nil
	case err == nil:
		s.damaged.Delete(name)
		return file.End()
	case !errs.Has(err, errs.Corrupt):
		return streamsError(err)
	}

	s.damaged.Store(name, true)
	if !slices.Contains(m.LeftOutOther, damageOf(name)) {
		return (&api.Manifest{LeftOutOther: []string{damageOf(name)}}).CheckComplete()
	}
	return file.End()
}

func damageOf(stream string) string { return "the damaged messages of stream " + stream }

// pacer is a rate-limited writer that reports its progress after every MiB.
type pacer struct {
	ctx         context.Context
	dst         io.Writer
	perSecond   int64
	done, total int64
	reported    int64
	report      func(done, total int64)
	start       time.Time
}

// minSleep is the pacer's shortest sleep. Shorter ones cost more than they save.
const minSleep = 5 * time.Millisecond

// maxCatchUp limits how much lost time a stalled backup may make up by exceeding the rate.
const maxCatchUp = 50 * time.Millisecond

func (p *pacer) Write(b []byte) (int, error) {
	if err := p.ctx.Err(); err != nil {
		return 0, errs.From(err)
	}
	n, err := p.dst.Write(b)
	p.done += int64(n)
	if p.done-p.reported >= 1<<20 {
		p.reported = p.done
		p.report(p.done, max(p.total, p.done))
	}
	if err != nil || p.perSecond == 0 {
		return n, err
	}

	due := time.Duration(float64(p.done) / float64(p.perSecond) * float64(time.Second))
	ahead := due - time.Since(p.start)
	if ahead < -maxCatchUp {
		p.start = p.start.Add(-ahead - maxCatchUp)
	}
	if ahead > minSleep && !sleep.For(p.ctx, ahead) {
		return n, errs.From(p.ctx.Err())
	}
	return n, nil
}

// chunkBytes is the size of the chunks in which a backup is streamed.
const chunkBytes = 128 << 10

// readerIdleTimeout is how long a backup waits for a stalled client. An open backup prevents the reuse of
// pages of the state file.
const readerIdleTimeout = time.Minute

// Take starts a backup and returns it as a stream of chunks.
func (s *Service) Take(ctx context.Context, req *api.TakeRequest) (operation.Source[api.Chunk], error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	d := &download{ctx: ctx, cancel: cancel, chunks: make(chan *api.Chunk), done: make(chan struct{})}
	go func() {
		defer close(d.done)
		defer context.AfterFunc(s.ctx, cancel)()
		err := s.writeBackup(ctx, d, req, func(done, total int64) { d.next.Done, d.next.Total = done, total })
		if err == nil {
			err = d.send()
		}

		if err != nil && ctx.Err() == nil {
			s.Logger.Warn("a backup requested by a client failed", "error", err)
		}
		d.err = cmp.Or(err, io.EOF)
	}()
	return d, nil
}

// download pipes a backup from the goroutine that writes it to the client's stream.
type download struct {
	ctx    context.Context
	cancel context.CancelFunc
	chunks chan *api.Chunk
	done   chan struct{}
	err    error // valid once done is closed

	next api.Chunk // the chunk being filled; owned by the writing goroutine
}

// Write implements io.Writer for the goroutine that takes the backup.
func (d *download) Write(p []byte) (n int, err error) {
	for n < len(p) {
		if d.next.Bytes == nil {
			d.next.Bytes = make([]byte, 0, chunkBytes)
		}
		size := min(len(p)-n, chunkBytes-len(d.next.Bytes))
		d.next.Bytes = append(d.next.Bytes, p[n:n+size]...)
		n += size
		if len(d.next.Bytes) == chunkBytes {
			if err := d.send(); err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

func (d *download) send() error {
	chunk := d.next
	d.next.Bytes = nil // the reader owns the buffer from now on
	timeout := time.NewTimer(readerIdleTimeout)
	defer timeout.Stop()
	select {
	case d.chunks <- &chunk:
		return nil
	case <-d.ctx.Done():
		return errs.From(d.ctx.Err())
	case <-timeout.C:
		return errs.New(errs.DeadlineExceeded, "the backup was aborted: the client read nothing for %s", readerIdleTimeout)
	}
}

// Next implements operation.Source.
func (d *download) Next(ctx context.Context) (*api.Chunk, error) {
	select {
	case chunk := <-d.chunks:
		return chunk, nil
	case <-d.done:
		return nil, d.err
	case <-ctx.Done():
		return nil, errs.From(ctx.Err())
	}
}

// Close implements operation.Source.
func (d *download) Close() {
	d.cancel()
	<-d.done
}

// Save writes a backup to the backup directory immediately. With only a URL, it uploads one.
func (s *Service) Save(ctx context.Context, req *api.SaveRequest) (*api.File, error) {
	cfg := s.cfg.Load()
	if cfg.Dir == "" && cfg.URL != "" {
		return s.upload(ctx, req)
	}
	if cfg.Dir == "" {
		return nil, errs.New(errs.FailedPrecond,
			"this node has no backup directory; set backup.dir, or download a backup with `nekoq backup FILE`")
	}
	file, err := s.save(ctx, cfg, req.AllowIncomplete, func(done, total int64) { console.Report(ctx, done, total) })
	s.recordOutcome(cfg.outcome(file, err))
	if errors.Is(err, context.Canceled) {
		err = errs.From(err)
	}
	return file, err
}
