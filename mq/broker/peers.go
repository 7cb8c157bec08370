package broker

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"nekoq/internal/natsserver"
	"nekoq/internal/statetable"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/mq/broker/internal/table"
	"nekoq/services/clock"
	"nekoq/services/datafile"
	"nekoq/services/state"
)

// Register declares the replicated inventory of streams.
func Register(reg *state.Registry) { table.Register(reg) }

// KnowsStreams reports whether the cluster's inventory lists any stream.
func KnowsStreams(r state.Reader) bool { return statetable.Any(r, table.Inventory, nil, nil) }

// replicaServer returns the running server as package replicas needs it, or nil.
func (s *supervisor) replicaServer() *replicas.Server {
	return s.running.CurrentInstance().ReplicaServer()
}

func (s *supervisor) newMonitor(clusterTime clock.Clock) *replicas.Monitor {
	m := &replicas.Monitor{Server: s.replicaServer, Replica: s.deps.Service.Streams(), Logs: s.eventLogs, Clock: s.deps.Clock}
	m.ClusterTime = clusterTime
	if s.inCluster() {
		m.Cluster = voters{s.deps.Cluster}
	}
	return m
}

// forgetLost ends the notice of a lost stream that a client has deleted.
func (s *supervisor) forgetLost(stream string) {
	if err := s.monitor.ForgetLost(s.ctx, stream); err != nil {
		s.log.Warn("nats: cannot end the notice of a lost stream; delete it again", "stream", stream, "error", err)
	}
}

// eventLogs returns the event logs whose streams this node's server can see.
func (s *supervisor) eventLogs() (names []string) {
	if s.cfg.URL != "" || (s.deps.Cluster != nil && !s.inCluster()) {
		return nil
	}
	for name, topic := range s.deps.Service.Streams().Topology().Topics() {
		if topic.Log {
			names = append(names, name)
		}
	}
	return names
}

// loadServerName sets the server's name in JetStream's cluster. It is chosen once, before the server first joins.
func (s *supervisor) loadServerName() (err error) {
	if s.readReplica.Load() {
		s.name = s.deps.NodeID + "~replica" // JetStream must not take it for an earlier or later voter
		return nil
	}

	dir := filepath.Join(s.deps.Folder, custody.ClusterDir)
	wasAlone := len(s.routeTargets()) == 1 && natsserver.HasStore(filepath.Join(s.deps.Folder, custody.StandaloneDir))
	if s.name, err = custody.StoredServerName(dir, s.deps.NodeID); err != nil || s.wasClustered() || wasAlone {
		return err
	}

	// While a new node catches up, its state lists earlier members: perhaps a single one, or the node that it replaces.
	ctx, cancel := context.WithTimeout(s.ctx, peerTimeout)
	defer cancel()
	if err := s.deps.Service.Streams().CatchUp(ctx); err != nil {
		return err
	}

	for _, m := range s.deps.Cluster.Members() {
		if m.ID == s.deps.NodeID && m.Replaces {
			s.name = replicas.ServerName(m)
			return errors.Join(os.MkdirAll(dir, 0o700), datafile.Replace(filepath.Join(dir, custody.ServerNameFile), []byte(s.name)))
		}
	}
	return nil
}
