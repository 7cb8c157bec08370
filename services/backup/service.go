// Package backup takes backups of a running node, and verifies and restores them.
//
// A backup holds the whole state at one revision, read from the state file like a Raft snapshot
// (state.Snapshot). That is followed by each JetStream stream as it was immediately afterwards, and the
// packages of recent releases. Package archive defines the file format.
//
// A [Service] takes backups on request (take.go) and on a schedule (schedule.go), and uploads them with the
// log (upload.go). It is safe for concurrent use, and package server creates it.
// [Files] verifies and restores backups offline.
package backup

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backup/fence"
	"nekoq/internal/backup/upload"
	"nekoq/internal/wake"
	"nekoq/services/backup/api"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Streams provides access to the JetStream streams of a node or its cluster.
type Streams interface {
	// ListStreams returns the available streams, and the names of streams for which no node responds.
	ListStreams(ctx context.Context) (all []api.Stream, missing []string, err error)
	// SaveStream exports a stream for RestoreStream: it calls begin with the header, and then writes the
	// content. For a deleted stream it returns not_found without calling begin. It returns corrupt if the
	// content is usable, but lacks damaged messages.
	SaveStream(ctx context.Context, name string, begin func(head []byte) error, content io.Writer) error
}

// Source provides snapshots of the state machine.
type Source interface {
	Snapshot() (*state.Snapshot, error)
}

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Machine Source
	Disk    *disk.Account // nil means unlimited
	// Streams returns the node's JetStream streams, or nil while it has none.
	Streams func() Streams
	// Packages returns the node's app packages, or nil while it has none. The field itself may be nil.
	Packages func() Packages
	// OutOfReach describes data that exists, but that Streams and Packages do not list. It may be nil.
	OutOfReach func(ctx context.Context, withStreams bool) ([]string, error)
	// Nodes reaches the node that backup.node names.
	Nodes operation.Nodes
	// Describe fills in the manifest's cluster ID, node ID, software version and cluster key IDs.
	Describe func(m *api.Manifest)
	// Expected says that having no backups needs attention, as in a cluster.
	Expected bool
	// FirstPromotionSeen returns since when any node remembers that the standby was promoted, or the zero time.
	// It may be nil.
	FirstPromotionSeen func(ctx context.Context) (time.Time, error)

	Clock  clock.Clock  // nil means the system clock
	Logger *slog.Logger // nil discards
}

// Service takes the backups of one node.
type Service struct {
	Deps
	cfg   atomic.Pointer[Config]
	slots chan struct{} // semaphore for backups in progress

	ctx    context.Context // cancelled by Drain
	cancel context.CancelFunc
	wg     sync.WaitGroup

	uploader *upload.Uploader // nil without backup.url
	fence    *fence.Keeper    // nil without FencePredecessors

	mu     sync.Mutex // guards failed
	failed *failure
	watch  atomic.Pointer[leaderWatch] // nil unless this node leads an active cluster

	retryAt atomic.Pointer[time.Time] // after a failure, the schedule pauses until then

	damaged sync.Map // the names of streams; damage shows only after the manifest, so the next backup declares it
}

// maxConcurrentBackups limits the backups in progress on a node. Each one prevents the reuse of pages of
// the state file.
const maxConcurrentBackups = 2

// New returns a Service that is not started yet.
func New(d Deps, cfg Config) *Service {
	d.Clock = cmp.Or(d.Clock, clock.System())
	d.Logger = cmp.Or(d.Logger, slog.New(slog.DiscardHandler))
	s := &Service{Deps: d, slots: make(chan struct{}, maxConcurrentBackups)}
	s.cfg.Store(&cfg)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// SetConfig replaces the settings at run time. Only fields with the "live" tag may change.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Start starts the scheduled backups, the uploads and the fencing, as far as they are configured.
func (s *Service) Start() {
	if s.cfg.Load().Dir != "" {
		s.wg.Go(s.runSchedule)
	}
	if s.uploader != nil {
		s.wg.Go(func() { s.uploader.Run(s.ctx) })
	}
	if s.fence != nil {
		s.wg.Go(func() { s.fence.Run(s.ctx) })
	}
	if s.uploader != nil || s.cfg.Load().Dir != "" {
		s.wg.Go(s.watchSuccesses)
	}
}

// flushTimeout is how long a store that is down can delay a stop.
const flushTimeout = 2 * time.Second

// Flush uploads the last writes, if this node leads.
func (s *Service) Flush(ctx context.Context) {
	if s.uploader == nil {
		return
	}

	flushing, done := context.WithTimeout(ctx, flushTimeout)
	s.wg.Go(func() {
		defer done()
		s.uploader.Flush(flushing)
	})
	<-flushing.Done()
}

// Drain uploads the last writes, cancels downloads and scheduled backups, and waits for them to stop.
func (s *Service) Drain(ctx context.Context) error {
	s.Flush(ctx)
	s.cancel()
	return wake.WaitGroup(ctx, &s.wg)
}

// Operations returns the operations that the listeners serve.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{
		api.Take.Open(s.Take), api.List.Do(s.List), api.Save.Do(s.Save),
		api.GetStatus.Do(s.status), api.Upload.Do(s.upload), api.Handover.Do(s.handover),
	}
}
