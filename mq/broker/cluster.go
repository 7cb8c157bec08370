package broker

import (
	"context"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/broker/internal/bridge"
	"nekoq/mq/broker/internal/custody"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/errs"
	peerapi "nekoq/services/peer/api"
)

const (
	// routesWait is how long a node waits for members that do not respond, before it serves without them.
	routesWait = 5 * time.Second
	// startPoll replaces clusterPoll until the server runs.
	startPoll = 100 * time.Millisecond
)

// meshTarget delays the readiness of a new server until it is connected to remotes other nodes and
// JetStream has a leader. Both waits end, because the other nodes may be down or have no NATS listener. Neither
// a later election nor the health of a single stream counts: they would make all nodes unready at once.
type meshTarget struct {
	remotes int
	started time.Time
	reached atomic.Bool
}

func (m *meshTarget) check(b *bridge.Bridge, now time.Time) error {
	srv := b.Server
	age := now.Sub(m.started)
	if m.reached.Load() || age > embedded.StartupGrace {
		return nil
	}

	if srv.NumRemotes() < m.remotes && age < routesWait {
		return errs.New(errs.Unavailable, "the NATS listener is connected to %d of %d other nodes", srv.NumRemotes(), m.remotes)
	}
	if health := srv.Healthz(&server.HealthzOptions{JSMetaOnly: true}); health.Error != "" {
		return errs.New(errs.Unavailable, "streams and event logs do not respond yet: %s", health.Error)
	}
	if !srv.JetStreamEnabled() { // a read replica has to ask
		if _, err := replicas.Names(b.Context(), b.JetStream, clusterPoll); err != nil {
			return errs.New(errs.Unavailable, "streams and event logs do not respond yet: %v", err)
		}
	}
	if embedded.IsAnnounced(srv, embedded.MovingStreams) {
		return errs.New(errs.Unavailable, "streams are being moved into the cluster")
	}

	m.reached.Store(true)
	return nil
}

// followCluster starts the server when the members are known, and updates its routes when they change.
func (s *supervisor) followCluster() {
	natsserver.AlignAccessTime(s.ctx)

	known := map[string]string{}       // node ID → route address
	var applied []string               // the addresses that the server is configured with
	routed := false                    // the server runs with routes
	secured := false                   // the routes use TLS
	waitingSince := s.deps.Clock.Now() // when this node began to be a member without a server
	for {
		if s.deps.Cluster.WasRemoved(s.deps.NodeID) {
			s.log.Warn("nats: closing the listener, because this node was removed from the cluster")
			s.stopServer() // clients reconnect to the remaining members
			return
		}
		if s.followRole() {
			applied = nil
			routed = false
		}
		addresses, missing := s.findRoutes(known)
		if hasTLS := s.deps.Cluster.Secure() != nil; hasTLS != secured {
			// TLS between the nodes was enabled, which requires a restart. All nodes restart at the same
			// time, and clients reconnect.
			secured = hasTLS
			applied = nil
			routed = false
		}
		if s.stopForRestart() || s.leaveUnformedCluster() {
			applied = nil
			routed = false
		}

		now := s.deps.Clock.Now()
		isMember := s.deps.Cluster.ID() != "" && len(addresses) > 0
		if isMember && !routed && !slices.Equal(addresses, applied) {
			if err := s.loadServerName(); err != nil {
				s.log.Debug("nats: cannot join the other nodes yet", "error", err)
				isMember = false
			} else if len(addresses)+missing != len(s.routeTargets()) || s.hasReplicaRole() != s.readReplica.Load() {
				continue // the node has caught up meanwhile
			}
		}
		if !isMember || s.running.CurrentServer() != nil {
			waitingSince = now
		}

		mayApply := isMember && (missing == 0 || s.wasClustered() || now.Sub(waitingSince) >= routesWait)
		isDue := mayApply && !slices.Equal(addresses, applied)
		if isDue && (!routed || s.replicaServer() != nil) {
			if !routed {
				s.mesh.Store(&meshTarget{remotes: len(addresses) - 1, started: now})
			}
			var err error
			if routed, err = s.applyRoutes(addresses, missing, routed); err != nil && !s.retryIfDiskFull(err) {
				if s.ctx.Err() == nil {
					s.fail(err)
				}
				return
			}
			applied = addresses
		}

		poll := clusterPoll
		if s.running.CurrentServer() == nil {
			poll = startPoll
		}
		if !sleep.UntilTick(s.ctx, s.deps.Clock, poll) {
			return
		}
	}
}

// applyRoutes configures a route to each address, and restarts the server if it had no routes. The
// addresses include this node's, because their number determines the size of JetStream's meta group. It
// reports whether the server now has routes; a node that has always been alone has none.
func (s *supervisor) applyRoutes(addresses []string, missing int, routed bool) (bool, error) {
	// A new meta group must count the missing members too, or a minority could elect a leader. New servers
	// could still outvote an existing group, so they expect more peers than there are until its leader corrects them.
	if !s.wasClustered() && !s.readReplica.Load() {
		if exists, _ := s.findMetaGroup(); exists {
			missing += len(s.deps.Cluster.Members())
		}
		addresses = append(slices.Repeat([]string{s.ownRouteAddr()}, missing), addresses...)
	}

	urls := make([]*url.URL, len(addresses))
	for i, addr := range addresses {
		urls[i] = &url.URL{Scheme: "nats", Host: addr, User: url.UserPassword(embedded.RouteUser, s.deps.Cluster.ID())}
	}
	if routed {
		return true, s.reloadRoutes(urls)
	}

	// nats-server supports no cluster of one, and a standalone server cannot be given routes while it runs.
	s.stopMove()
	s.parkAndStop()
	if len(addresses) == 1 && !s.wasClustered() && !s.readReplica.Load() {
		return false, s.startServer(nil)
	}
	if err := s.startServer(urls); err != nil {
		return false, err
	}
	s.stopMove = s.startMove()
	return true, nil
}

// metaGroupOf returns a server's view of JetStream's meta group. Its PIndex is 0 until it has had a leader.
func metaGroupOf(srv *server.Server) (group server.RaftzGroup, found bool) {
	if srv != nil && srv.JetStreamIsClustered() {
		groups := srv.Raftz(&server.RaftzOptions{GroupFilter: natsserver.MetaGroup})
		group, found = (*groups)[server.DEFAULT_SYSTEM_ACCOUNT][natsserver.MetaGroup]
	}
	return group, found
}

// findMetaGroup asks the other members whether JetStream has formed its cluster. The error says that one may know better.
func (s *supervisor) findMetaGroup() (exists bool, unknown error) {
	for _, m := range s.routeTargets() {
		if m.ID == s.deps.NodeID {
			continue
		}
		if status, err := s.ask(m.ID); err != nil {
			unknown = err
		} else if status.Clustered {
			return true, nil
		}
	}
	return false, unknown
}

func (s *supervisor) ask(node string) (*api.NATS, error) {
	ctx, cancel := context.WithTimeout(s.ctx, peerTimeout)
	defer cancel()
	return s.deps.Cluster.Ask(ctx, node)
}

// leaveUnformedCluster stops the server and discards its clustered directory, if the peers that it expects were
// removed before it ever had a leader. It could not elect one without them, and has stored nothing yet.
func (s *supervisor) leaveUnformedCluster() (stopped bool) {
	meta, found := metaGroupOf(s.running.CurrentServer())
	if !found || meta.PIndex > 0 || meta.QuorumNeeded <= len(s.routeTargets()) {
		return false
	}
	if exists, err := s.findMetaGroup(); exists || err != nil {
		return false
	}

	s.stopMove()
	s.stopServer()
	s.health.unmoved.Store(false)
	if err := os.RemoveAll(filepath.Join(s.deps.Folder, custody.ClusterDir)); err != nil {
		s.log.Warn("nats: cannot discard the empty directory of the cluster", "error", err)
	}
	return true
}

// wasClustered reports whether this node has been part of the NATS cluster before. If so, its JetStream
// state already lists the other members, some of which may be down now.
func (s *supervisor) wasClustered() bool {
	return natsserver.HasStore(filepath.Join(s.deps.Folder, custody.ClusterDir))
}

// findRoutes returns the members' known route addresses and the number of unknown ones. It caches
// addresses in known, and refreshes them only while a member is not connected.
func (s *supervisor) findRoutes(known map[string]string) (addresses []string, missing int) {
	connected := s.isConnected()
	for _, m := range s.deps.Cluster.Members() {
		if isReadReplica(m) && !connected {
			s.routes.RecordMemberHost(s.ctx, m.ID, m.Address)
		}
	}

	for _, m := range s.routeTargets() {
		if !connected || known[m.ID] == "" {
			if addr := s.fetchRouteAddr(m); addr != "" {
				known[m.ID] = addr
				s.routes.RecordMemberHost(s.ctx, m.ID, addr)
			}
		}
		if addr := known[m.ID]; addr != "" {
			addresses = append(addresses, addr)
		} else {
			missing++
		}
	}
	slices.Sort(addresses)
	return addresses, missing
}

// fetchRouteAddr returns a member's route address: the host of its cluster address and the port that it
// reports. It returns "" if the member reports none.
func (s *supervisor) fetchRouteAddr(m peerapi.Member) string {
	host, _, err := net.SplitHostPort(m.Address)
	if err != nil {
		return ""
	}
	if m.ID == s.deps.NodeID {
		return net.JoinHostPort(host, strconv.Itoa(s.routesPort))
	}

	status, err := s.ask(m.ID)
	if err != nil || status.RoutesPort == 0 {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(status.RoutesPort))
}

// ownRouteAddr returns the route address that this node advertises.
func (s *supervisor) ownRouteAddr() string {
	for _, m := range s.deps.Cluster.Members() {
		if m.ID == s.deps.NodeID {
			return s.fetchRouteAddr(m)
		}
	}
	return ""
}

const peerTimeout = 2 * time.Second

// isConnected reports whether the server has a route to every other member.
func (s *supervisor) isConnected() bool {
	srv := s.running.CurrentServer()
	return srv != nil && srv.NumRemotes() >= len(s.deps.Cluster.Members())-1
}

// reloadRoutes changes the routes of the running server without a restart.
func (s *supervisor) reloadRoutes(urls []*url.URL) error {
	o, err := s.options(urls)
	if err != nil {
		return err
	}

	resumeLogins := s.listener.SuspendLogins()
	defer resumeLogins()
	s.access.SetReloading(true)
	defer s.access.SetReloading(false)
	if err := s.running.CurrentServer().ReloadOptions(o); err != nil {
		return errs.New(errs.Internal, "the embedded NATS server rejected the new routes: %v", err).Wrap(err)
	}
	return nil
}

// startMove moves the streams in the background, until stop is called.
func (s *supervisor) startMove() (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	done := make(chan struct{})
	s.wg.Go(func() {
		defer close(done)
		s.newMover(ctx).Run()
	})
	return func() {
		cancel()
		<-done
	}
}

func (s *supervisor) newMover(ctx context.Context) *custody.Mover {
	return custody.NewMover(ctx, custody.MoverDeps{
		NodeID:  s.deps.NodeID,
		Folder:  s.deps.Folder,
		Secret:  s.secret,
		Running: s.running,
		Parking: s.parking,
		Unmoved: &s.health.unmoved,
		Options: func() (*server.Options, error) { return s.options(nil) },
		Spawn:   s.wg.Go,
		Clock:   s.deps.Clock,
		Log:     s.log,
	})
}
