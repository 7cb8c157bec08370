package broker

import (
	"context"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nekoq/internal/sleep"
	"nekoq/services/errs"
	peerapi "nekoq/services/peer/api"
)

const (
	// routesWait is how long a node waits for members that do not respond, before it serves without them.
	routesWait = 5 * time.Second
	// startPoll takes the place of clusterPoll until the server runs.
	startPoll = 100 * time.Millisecond
)

// mesh is what a server that has just started waits for before it is ready.
type mesh struct {
	remotes  int
	deadline time.Time
}

// followCluster starts the server when the members are known, and keeps its routes in line
// with them.
func (d *Door) followCluster() {
	known := map[string]string{}  // node → address of its routes
	var used []string             // addresses for which the server was started
	routed := false               // it has routes to them
	secured := false              // which have TLS
	waiting := d.deps.Clock.Now() // since when it is a member without a server
	for {
		if d.deps.Cluster.WasRemoved(d.deps.NodeID) {
			d.log.Warn("nats: closing the listener, because this node was removed from the cluster")
			d.stopServer() // clients go to the members
			return
		}
		d.dropPeers()
		addresses, missing := d.findRoutes(known)
		if now := d.deps.Cluster.Secure() != nil; now != secured {
			// The cluster was secured. All nodes do this in the same moment, and clients connect again.
			secured, used, routed = now, nil, false
		}
		if d.stopToRevive() {
			used, routed = nil, false
		}

		now := d.deps.Clock.Now()
		isMember := d.deps.Cluster.ID() != "" && len(addresses) > 0
		if !isMember || d.running() != nil {
			waiting = now
		}

		if isMember && (missing == 0 || d.formed() || now.Sub(waiting) >= routesWait) && !slices.Equal(addresses, used) {
			if !routed {
				d.mesh.Store(&mesh{remotes: len(addresses) - 1, deadline: now.Add(routesWait)})
			}
			var err error
			if routed, err = d.useRoutes(addresses, missing, routed); err != nil && !d.reviveLater(err) {
				if d.ctx.Err() == nil {
					d.fail(err)
				}
				return
			}
			used = addresses
		}

		poll := clusterPoll
		if d.running() == nil {
			poll = startPoll
		}
		if !sleep.On(d.ctx, d.deps.Clock, poll) {
			return
		}
	}
}

// useRoutes gives the server a route to each address. That is this node too: their number is
// the size of the group that keeps JetStream's streams. It tells whether the server has routes: a
// node that is alone has none.
func (d *Door) useRoutes(addresses []string, missing int, routed bool) (bool, error) {
	// A group that is made now counts the missing members too, or a minority could elect a leader.
	if !d.formed() {
		addresses = append(slices.Repeat([]string{d.ownRoutes()}, missing), addresses...)
	}

	urls := make([]*url.URL, len(addresses))
	for i, at := range addresses {
		urls[i] = &url.URL{Scheme: "nats", Host: at, User: url.UserPassword(routeUser, d.deps.Cluster.ID())}
	}
	if routed {
		return true, d.reroute(urls)
	}

	// nats-server has no cluster of one, and can't get routes while it runs without.
	d.stopServer()
	if len(addresses) == 1 && !d.formed() {
		return false, d.startServer(nil)
	}
	if err := d.startServer(urls); err != nil {
		return false, err
	}
	d.wg.Go(d.moveStreams)
	return true, nil
}

// formed tells whether this node was part of the doors' cluster before. Its streams then know
// the other members, and some of those may be down now.
func (d *Door) formed() bool {
	_, err := os.Stat(filepath.Join(d.deps.Folder, folderCluster, "jetstream"))
	return err == nil
}

// findRoutes gives the addresses of the members' routes as far as they are known, and how
// many are not. It asks nobody while all are connected.
func (d *Door) findRoutes(known map[string]string) (addresses []string, missing int) {
	members := d.deps.Cluster.Members()
	srv := d.running()
	connected := srv != nil && srv.NumRemotes() >= len(members)-1

	for _, m := range members {
		if !connected || known[m.ID] == "" {
			if at := d.askRoutes(m); at != "" {
				known[m.ID] = at
				d.routes.expect(d.ctx, m.ID, at)
			}
		}
		if at := known[m.ID]; at != "" {
			addresses = append(addresses, at)
		} else {
			missing++
		}
	}
	slices.Sort(addresses)
	return addresses, missing
}

// askRoutes gives the address of a member's routes, "" if it does not say: the host at which
// the nodes reach it anyway, and the port that it tells.
func (d *Door) askRoutes(m peerapi.Member) string {
	host, _, err := net.SplitHostPort(m.Address)
	if err != nil {
		return ""
	}
	if m.ID == d.deps.NodeID {
		return net.JoinHostPort(host, itoa(d.routes.port))
	}

	ctx, cancel := context.WithTimeout(d.ctx, askTimeout)
	defer cancel()
	status, err := d.deps.Cluster.Ask(ctx, m.ID)
	if err != nil || status.RoutesPort == 0 {
		return ""
	}
	return net.JoinHostPort(host, itoa(status.RoutesPort))
}

// ownRoutes is the address of this node's routes, which the servers tell each other.
func (d *Door) ownRoutes() string {
	for _, m := range d.deps.Cluster.Members() {
		if m.ID == d.deps.NodeID {
			return d.askRoutes(m)
		}
	}
	return ""
}

const askTimeout = 2 * time.Second

// reroute gives the running server other routes. Its connections stay.
func (d *Door) reroute(urls []*url.URL) error {
	o, err := d.options(urls)
	if err != nil {
		return err
	}
	if err := d.running().ReloadOptions(o); err != nil {
		return errs.New(errs.Internal, "the embedded NATS server rejected the new routes: %v", err).Wrap(err)
	}
	return nil
}
