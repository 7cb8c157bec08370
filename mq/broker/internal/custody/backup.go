package custody

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"nekoq/internal/backup/logtail"
	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/backup/api"
	"nekoq/services/console"
	"nekoq/services/errs"
	peerapi "nekoq/services/peer/api"
)

// Backup reads the streams of a running cluster for a backup.
type Backup struct {
	running embedded.Locator
	logs    EventLogs
	monitor *replicas.Monitor
	damage  damageWatch
	offline sync.Map // stream → omittedConsumers, if the last list found consumers that do not respond
}

// EventLogs knows which streams are event logs, and reaches those that an external NATS cluster stores.
type EventLogs interface {
	OriginOf(stream *jetstream.StreamInfo) *logtail.Origin // nil for other streams
	IsExternal(stream string) bool
	ExternalClient() jetstream.JetStream // nil without such a cluster
	CheckExternal() error                // fails while it is unreachable
}

// NewBackup returns the reader of a node.
func NewBackup(running embedded.Locator, logs EventLogs, monitor *replicas.Monitor) *Backup {
	return &Backup{running: running, logs: logs, monitor: monitor}
}

// Rule reports the streams in which a backup has found damaged messages.
func (s *Backup) Rule() console.Rule { return s.damage.rule() }

// listTimeout limits the requests for stream names and sizes, which get no response during an election.
const listTimeout = 3 * time.Second

// List returns the streams that a backup can save, and the names of the unavailable ones.
func (s *Backup) List(ctx context.Context) (all []api.Stream, missing []string, err error) {
	current := s.running.CurrentInstance()
	if current == nil {
		return nil, nil, embedded.ErrNotStarted
	}

	verdicts, err := s.monitor.Streams(ctx, false /* fresh */)
	if err == nil {
		leaderless := slices.DeleteFunc(verdicts, func(v peerapi.Stream) bool { return v.State != peerapi.StreamNoLeader })
		all, missing, err = s.listStreams(ctx, current.JetStream, s.logs.IsExternal, leaderless)
	}
	if err != nil {
		return nil, nil, err
	}

	for _, name := range current.Unloaded {
		if !slices.ContainsFunc(all, func(s api.Stream) bool { return s.Name == name }) {
			missing = append(missing, name+" (its files cannot be loaded)")
		}
	}
	if s.logs.ExternalClient() == nil {
		return all, missing, nil
	}

	if err := s.logs.CheckExternal(); err != nil {
		return nil, nil, err
	}
	logs, missingLogs, err := s.listStreams(ctx, s.logs.ExternalClient(), func(name string) bool { return !s.logs.IsExternal(name) }, nil)
	return append(all, logs...), append(missing, missingLogs...), err
}

// maxParallelInfos limits concurrent stream info requests. The request for an unavailable stream takes seconds.
const maxParallelInfos = 256

// listStreams queries each stream individually. JetStream's own list includes the streams of a stopped
// node, and times out as a whole after a node has crashed. It leaves out the leaderless ones: a query of a stuck
// stream takes one of JetStream's few workers for good, and what an unfinished restore leaves has no snapshot.
func (s *Backup) listStreams(ctx context.Context, js jetstream.JetStream, skip func(name string) bool, leaderless []peerapi.Stream) (all []api.Stream, missing []string, err error) {
	names, err := replicas.Names(ctx, js, listTimeout)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, nil, errs.New(errs.Unavailable, "no response from a JetStream leader; it needs a quorum of nodes and a few seconds after they start")
	} else if err != nil {
		return nil, nil, embedded.StreamError(err)
	}
	names = slices.DeleteFunc(names, skip)
	s.damage.forgetDeleted(names, skip)

	found := make([]*jetstream.StreamInfo, len(names))
	consumers := make([]consumerList, len(names))
	var group errgroup.Group
	group.SetLimit(maxParallelInfos)
	for i, name := range names {
		if slices.ContainsFunc(leaderless, func(v peerapi.Stream) bool { return v.Name == name }) {
			continue
		}
		group.Go(func() error {
			infoCtx, cancel := context.WithTimeout(ctx, listTimeout)
			defer cancel()
			stream, err := js.Stream(infoCtx, name)
			if err == nil && stream.CachedInfo().State.Consumers > 0 && js.Conn().ConnectedClusterName() != "" {
				consumers[i], err = listConsumers(ctx, js.Conn(), name)
			}
			if err == nil {
				found[i] = stream.CachedInfo()
			}
			return err
		})
	}
	_ = group.Wait() // a stream that failed is not found

	var infos []*jetstream.StreamInfo
	for i, name := range names {
		if found[i] == nil || (found[i].Cluster != nil && found[i].Cluster.Leader == "") {
			missing = append(missing, name) // if the stream was just deleted, the next list omits it
			continue
		}

		infos = append(infos, found[i])
		s.offline.Delete(name)
		if consumers[i].silent {
			s.offline.Store(name, omittedConsumers(consumers[i].missing))
		}
		for _, consumer := range consumers[i].missing {
			missing = append(missing, name+" (only its consumer "+consumer+")")
		}
	}

	all = []api.Stream{}
	for _, info := range originsFirst(infos) {
		at := len(all)
		if info.Config.Mirror != nil {
			at = 0 // ahead of its restored origin, a mirror would skip the next messages
		}
		all = slices.Insert(all, at, api.Stream{Name: info.Config.Name, Messages: info.State.Msgs, Bytes: int64(info.State.Bytes)})
	}
	return all, missing, ctx.Err()
}

// streamHead precedes the snapshot of a stream in a backup.
type streamHead struct {
	server.JSApiStreamRestoreRequest
	Positions *natsserver.Positions `json:"positions,omitempty"`
	EventLog  *logtail.Origin       `json:"event_log,omitempty"`
}

// Save takes a snapshot of a stream. It passes the configuration and state to begin, and writes the data to content.
func (s *Backup) Save(ctx context.Context, name string, begin func(head []byte) error, content io.Writer) error {
	current := s.running.CurrentInstance()
	if current == nil {
		return embedded.ErrNotStarted
	}

	js := current.JetStream
	if s.logs.IsExternal(name) {
		js = s.logs.ExternalClient()
	}
	conn := js.Conn()

	// Check first, because in a cluster a snapshot request for a deleted stream gets no response.
	stream, err := js.Stream(ctx, name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return errs.New(errs.NotFound, "stream %q no longer exists", name).Wrap(err)
	}
	var positions *natsserver.Positions
	if err == nil {
		positions, err = positionsOf(ctx, conn, stream.CachedInfo())
	}
	if err != nil {
		return streamFailure(name, err)
	}

	take := takeSnapshot
	if offline, isPartial := s.offline.Load(name); isPartial {
		take = offline.(omittedConsumers).takeSnapshot
	}
	content, endCheck := s.damage.check(ctx, conn, stream.CachedInfo(), content)
	err = take(ctx, natsserver.Snapshot{Conn: conn, Stream: name}, func(req *server.JSApiStreamRestoreRequest) error {
		head, err := json.Marshal(streamHead{*req, positions, s.logs.OriginOf(stream.CachedInfo())})
		if err != nil {
			return err
		}
		return begin(head)
	}, content)
	damage := endCheck() // also after an error, since it ends a goroutine
	return streamFailure(name, cmp.Or(err, damage))
}

func streamFailure(name string, err error) error {
	if _, isCoded := errors.AsType[*errs.Error](err); err == nil || isCoded {
		return err
	}
	return errs.New(errs.Unavailable, "stream %s: %v", name, err).Wrap(err)
}
