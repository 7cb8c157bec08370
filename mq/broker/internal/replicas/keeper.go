package replicas

import (
	"context"
	"encoding/json"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/sync/errgroup"

	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/table"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Keeper keeps the streams of a cluster replicated. Every node runs one, and that of JetStream's leader acts.
// Each round starts from a new survey, so a failed step is simply repeated, also by the next leader.
type Keeper struct {
	*Monitor
	Holds *Holds
	Log   *slog.Logger

	snapshots   Snapshotter
	failures    map[string]failure // by stream
	standstills map[standstill]int // for how many rounds each has lasted
}

// failure delays the next attempt to resize a stream, because each holds its publishes.
type failure struct {
	count int
	wait  int // rounds
}

const (
	roundTimeout = 30 * time.Second
	// maxResizes and maxRecords limit the work of one round.
	maxResizes = 32
	maxRecords = 1000

	maxRetryRounds        = 30
	failuresBeforeWarning = 4
)

// Run works until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	for streams := 0; sleep.UntilTick(ctx, k.Clock, interval(streams)); {
		srv := k.Server()
		if srv == nil {
			continue
		}

		streams = k.snapshots.SecureNewGroups(srv.Server)
		if err := k.round(replica.AsNode(ctx, "streams"), srv); err != nil && ctx.Err() == nil {
			k.Log.Debug("nats: cannot supervise the streams now", "error", err)
		}
	}
}

func (k *Keeper) round(ctx context.Context, srv *Server) error {
	isLeader := !srv.JetStreamIsClustered() || srv.JetStreamIsLeader()
	if !srv.JetStreamEnabled() || (!isLeader && srv.HasLeader()) {
		return nil
	}

	if isLeader && k.isStillUnused(srv) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	e, streams, err := k.confirmed(ctx, srv)
	if err != nil {
		return err
	}
	if !isLeader {
		return k.restoreQuorum(srv, e)
	}

	// Losses are recorded first, because the removal of a server replaces its streams with empty ones.
	if done, err := k.record(ctx, e, streams); err != nil || !done {
		return err
	}
	if former := e.formerPeers(e.peers()); len(former) > 0 {
		k.suspendAffected(ctx, srv, e, streams)
		return k.removePeer(srv, former[0])
	}
	k.dropOutdated(ctx, srv, e, streams)
	k.replaceStranded(ctx, srv, e, streams)
	k.resize(ctx, srv, e, streams)
	return nil
}

// record updates the inventory. done is false if changes remain.
func (k *Keeper) record(ctx context.Context, e *evidence, streams []stream) (done bool, err error) {
	rows := map[string]*table.Stream{}
	for name := range e.inventory {
		rows[name] = nil
	}
	for i := range streams {
		s := &streams[i]
		prev := e.inventory[s.Name]
		if reflect.DeepEqual(s.row, prev) {
			delete(rows, s.Name)
		} else if s.row.Store != "" {
			rows[s.Name] = &s.row
		}
	}
	if len(rows) == 0 {
		return true, nil
	}

	names := record.SortedKeys(nil, rows)
	for _, name := range names[min(len(names), maxRecords):] {
		delete(rows, name)
	}
	_, err = replica.Submit(ctx, k.Replica, table.KindRecord, record.Encode(&table.Changes{Rows: rows}))

	for name, row := range rows {
		if err == nil && row != nil && row.Lost != 0 && e.inventory[name].Lost == 0 {
			k.Log.Error("nats: a stream has lost its messages together with its last copy", "stream", name)
		}
	}
	return len(names) <= maxRecords, err
}

// suspendAffected prepares the streams whose replicas JetStream is about to replace. A failure must not
// delay that, since a stream without a leader may not respond until then.
func (k *Keeper) suspendAffected(ctx context.Context, srv *Server, e *evidence, streams []stream) {
	var group errgroup.Group
	group.SetLimit(maxResizes)
	for _, s := range streams {
		if s.detail != nil && slices.ContainsFunc(s.row.Servers, func(name string) bool { return !e.isMember(name) }) {
			group.Go(func() error { return SuspendInterest(ctx, srv, *s.detail.Config) })
		}
	}
	if err := group.Wait(); err != nil {
		k.Log.Debug("nats: cannot suspend the interest retention of a stream", "error", err)
	}
}

// removePeer removes a former server from JetStream's group. Otherwise it would count towards the quorum
// forever. JetStream then gives its replicas to other servers, as soon as there are any.
func (k *Keeper) removePeer(srv *Server, peer *server.PeerInfo) error {
	err := callSystem(srv, server.JSApiRemoveServer, server.JSApiMetaServerRemoveRequest{Peer: peer.Peer})
	if err == nil {
		k.Log.Info("nats: removed a former node from the JetStream group", "server", peer.Name)
	}
	return err
}

// restoreQuorum lowers the quorum of JetStream's group to that of the remaining members, if it cannot elect
// a leader without the former ones. That is safe because they never return. JetStream undoes it once they are removed.
func (k *Keeper) restoreQuorum(srv *Server, e *evidence) error {
	if e.meta == nil || e.meta.Leader != "" || len(e.survey.responded) >= e.meta.QuorumNeeded {
		return nil
	}
	quorum := min(e.meta.Size-len(e.formerPeers(e.meta.Replicas)), len(e.members))/2 + 1
	if quorum >= e.meta.QuorumNeeded || quorum > len(e.survey.responded) {
		return nil
	}

	k.Log.Info("nats: JetStream lost its quorum with the removed nodes; continuing with the remaining ones", "quorum", quorum)
	return callSystem(srv, server.JSApiMetaRescue, server.JSApiMetaRescueRequest{QuorumNeeded: quorum})
}

// callSystem sends a request in the system account, and returns the error of the first response.
func callSystem(srv *Server, subject string, request any) error {
	body, _ := json.Marshal(request) // strings and numbers always encode
	m, err := srv.System.Request(subject, body, requestTimeout)
	if err != nil {
		return err
	}
	return natsserver.ErrorIn(m.Data)
}

// resize changes the replica counts that differ from their targets.
func (k *Keeper) resize(ctx context.Context, srv *Server, e *evidence, streams []stream) {
	var due []*stream
	failures := map[string]failure{}
	for i := range streams {
		s := &streams[i]
		if e.targetOf(s) == 0 || e.planDrop(s).changesGroup() {
			continue
		}
		if f := k.failures[s.Name]; f.wait > 0 || len(due) == maxResizes {
			failures[s.Name] = failure{f.count, max(f.wait-1, 0)}
		} else {
			due = append(due, s)
		}
	}

	results := make([]error, len(due))
	var wg sync.WaitGroup
	for i, s := range due {
		wg.Go(func() { results[i] = k.Holds.setReplicas(ctx, srv, e.survey, s.Name, e.targetOf(s)) })
	}
	wg.Wait()

	for i, s := range due {
		log := k.Log.With("stream", s.Name, "from", s.detail.Config.Replicas, "to", e.targetOf(s))
		if results[i] == nil {
			log.Info("nats: changed the replica count of a stream")
			continue
		}

		count := k.failures[s.Name].count + 1
		failures[s.Name] = failure{count, min(count*count-1, maxRetryRounds)}
		if count == failuresBeforeWarning {
			log.Warn("nats: cannot change the replica count of a stream; will keep trying", "error", results[i])
		}
	}
	k.failures = failures
}

// targetOf returns the replica count that a stream should get now, or 0 to leave it.
func (e *evidence) targetOf(s *stream) int {
	if s.detail == nil || s.detail.Cluster.Leader == "" || s.detail.Cluster.Desired != nil {
		return 0
	}
	config := s.detail.Config
	if config.Metadata[replacingKey] != "" && !e.mustShrink(config) {
		return e.countAfterDrop(s)
	}
	if config.Placement != nil && len(config.Placement.Tags) > 0 {
		return 0 // it is still being moved, and pinned to its node
	}

	switch possible := min(s.Wanted, e.size(), len(e.survey.responded)); {
	case s.supervised && config.Replicas < possible:
		return possible
	case s.supervised && e.mustShrink(config):
		return e.size()
	case isSuspended(config) && len(s.row.Servers) == config.Replicas:
		return config.Replicas
	}
	return 0
}

// mustShrink reports whether a stream lacks a server that JetStream would add by itself, without the
// precautions of beforeRaise.
func (e *evidence) mustShrink(c *server.StreamConfig) bool {
	return c.Replicas > e.size() && (e.size() == 1 || hasInterest(c))
}
