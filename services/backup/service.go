// Package backup takes backups of a running node, checks them, and puts them back.
//
// A backup has the whole state at one revision, read from the state file as a snapshot for another
// node is (state.Snapshot), and behind it each JetStream stream as it was right after, and the
// packages of recent releases. The format is package archive's.
//
// A Service makes backups for who asks (take.go) and by itself into a folder
// (schedule.go). Verify and Restore work on files, where no server runs.
//
// A Service is safe for concurrent use. Package server makes it.
package backup

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"nekoq/services/backup/api"
	"nekoq/services/clock"
	"nekoq/services/disk"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Streams are the JetStream streams of a node or its cluster.
type Streams interface {
	// ListStreams gives the streams, and the names of those for which no node answers.
	ListStreams(ctx context.Context) (all []api.Stream, missing []string, err error)
	// SaveStream gives what RestoreStream needs of a stream: head first, then the content. A
	// stream that is gone gives not_found, before begin.
	SaveStream(ctx context.Context, name string, begin func(head []byte) error, content io.Writer) error
}

// Source is the state machine.
type Source interface {
	Snapshot() (*state.Snapshot, error)
}

// Deps are what a Service is wired to.
type Deps struct {
	Replica replica.Replica
	Machine Source
	Disk    *disk.Account // nil has no limit
	// Streams gives those of the node, nil while it has none.
	Streams func() Streams
	// Packages returns those of the node, nil while it has none. The field may be nil too.
	Packages func() Packages
	// OutOfReach describes data that exists, but that Streams and Packages do not list. It may be nil.
	OutOfReach func(ctx context.Context, withStreams bool) ([]string, error)
	// Nodes reaches the node that backup.node names.
	Nodes operation.Nodes
	// Describe fills in what the node knows: its cluster, id and version, and the cluster keys.
	Describe func(m *api.Manifest)
	Clock    clock.Clock  // nil is the system's
	Logger   *slog.Logger // nil discards
}

// Service takes the backups of one node.
type Service struct {
	Deps
	cfg  atomic.Pointer[Config]
	busy chan struct{} // one for each backup that is being taken

	ctx    context.Context // ends with Stop
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu     sync.Mutex // guards how the last one of the folder went
	failed *failure
}

// mostTaken is how many backups a node takes at the same time. Each keeps pages of the state file
// from being used again.
const mostTaken = 2

// New makes a Service.
func New(d Deps, cfg Config) *Service {
	if d.Clock == nil {
		d.Clock = clock.System()
	}
	if d.Logger == nil {
		d.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Service{Deps: d, busy: make(chan struct{}, mostTaken)}
	s.cfg.Store(&cfg)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// SetConfig takes other settings over while the service runs. Only those with the tag live may
// differ from the present ones.
func (s *Service) SetConfig(cfg Config) { s.cfg.Store(&cfg) }

// Start begins to write backups into the folder, if there is one.
func (s *Service) Start() {
	if s.cfg.Load().Dir != "" {
		s.wg.Go(s.keepFolder)
	}
}

// Drain ends what runs.
func (s *Service) Drain(context.Context) error {
	s.cancel()
	s.wg.Wait()
	return nil
}

// Operations gives what can be asked for, for the doors.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{api.Take.Open(s.Take), api.List.Do(s.List), api.Save.Do(s.Save)}
}
