package broker

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/embedded"
	peerapi "nekoq/services/peer/api"
)

// A read replica runs its server without JetStream, and its routes carry all requests for streams to the voters.

// voters is a cluster without its read replicas: the nodes that store streams.
type voters struct{ Cluster }

func (v voters) Members() []peerapi.Member {
	return slices.DeleteFunc(slices.Clone(v.Cluster.Members()), isReadReplica)
}

func isReadReplica(m peerapi.Member) bool { return m.Role == peerapi.RoleReplica }

// hasReplicaRole reports whether this node is a read replica. After a restart, its state may predate its promotion.
func (s *supervisor) hasReplicaRole() bool {
	return slices.ContainsFunc(s.deps.Cluster.Members(), func(m peerapi.Member) bool {
		return m.ID == s.deps.NodeID && isReadReplica(m) && !s.wasClustered()
	})
}

// followRole reports whether the server must start anew, because this node was promoted or has got its first read replica.
func (s *supervisor) followRole() (restart bool) {
	if role := s.hasReplicaRole(); role != s.readReplica.Load() {
		s.stopServer()
		s.readReplica.Store(role)
		return true
	}
	if !s.needsOwnMetaGroup() {
		return false
	}

	if err := s.formMetaGroup(); err != nil && s.ctx.Err() == nil {
		s.log.Warn("nats: cannot accept the routes of read replicas yet", "error", err)
	}
	return s.wasClustered()
}

// routeTargets returns the members that this node dials. Voters leave it to read replicas to dial them.
func (s *supervisor) routeTargets() []peerapi.Member {
	if s.readReplica.Load() {
		return s.deps.Cluster.Members()
	}
	return voters{s.deps.Cluster}.Members()
}

// needsOwnMetaGroup reports whether this node is a standalone voter that needs routes only for read replicas.
func (s *supervisor) needsOwnMetaGroup() bool {
	return s.running.CurrentServer() != nil && len(s.routeTargets()) == 1 &&
		slices.ContainsFunc(s.deps.Cluster.Members(), isReadReplica) && !s.readReplica.Load() && !s.wasClustered()
}

// formMetaGroup creates the clustered directory of a sole voter. A meta group can shrink to one server, but needs
// two to form. So a temporary one takes part, which the keeper then removes like any former node.
func (s *supervisor) formMetaGroup() error {
	scratch := filepath.Join(s.deps.Folder, "forming")
	dir := filepath.Join(s.deps.Folder, custody.ClusterDir)
	if err := errors.Join(os.RemoveAll(scratch), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	defer os.RemoveAll(scratch)

	store, err := s.electWithPartner(scratch)
	if err != nil || !s.needsOwnMetaGroup() {
		return err
	}
	return os.Rename(store, filepath.Join(dir, filepath.Base(store)))
}

// electWithPartner runs two temporary servers until the one in dir has an entry in the log of its meta group.
// It returns the directory that this server has created.
func (s *supervisor) electWithPartner(dir string) (store string, _ error) {
	quiet := slog.New(slog.DiscardHandler) // both servers warn until they have met
	own, err := custody.StartClustered(dir, s.name, s.secret, custody.NoRoute, true /* syncAlways */, quiet)
	if err != nil {
		return "", err
	}
	defer own.Close()

	if !own.Server.ReadyForConnections(readyTimeout) {
		return "", embedded.ErrNotStarted
	}

	route := own.Server.ClusterAddr().String()
	partner, err := custody.StartClustered(filepath.Join(dir, "partner"), s.deps.NodeID+"~0", s.secret, route, false /* syncAlways */, quiet)
	if err != nil {
		return "", err
	}
	defer partner.Close()

	ctx, cancel := context.WithTimeout(s.ctx, readyTimeout)
	defer cancel()
	for sleep.For(ctx, startPoll) {
		if meta, _ := metaGroupOf(own.Server); meta.Applied > 0 && len(meta.Peers) > 0 {
			return own.Server.StoreDir(), nil
		}
	}
	return "", ctx.Err()
}

// countVoters returns the number of nodes that store streams. cluster is nil in LocalSwitch.
func countVoters(cluster Cluster) int {
	if cluster == nil {
		return 1
	}
	return len(voters{cluster}.Members())
}

// replicasFor returns the replica count for streams that the broker creates. cluster is nil in LocalSwitch.
func replicasFor(cluster Cluster) int {
	if countVoters(cluster) < 3 {
		return 1
	}
	return 3
}
