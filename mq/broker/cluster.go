package broker

import (
	"context"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nekoq/services/errs"
	peerapi "nekoq/services/peer/api"
)

// followCluster starts the server when the members are known, and keeps its routes in line
// with them.
func (d *Door) followCluster() {
	known := map[string]string{} // node → address of its routes
	var used []string            // addresses for which the server was started
	routed := false              // it has routes to them
	secured := false             // which have TLS
	tick := d.deps.Clock.NewTicker(clusterPoll)
	defer tick.Stop()
	for {
		if d.deps.Cluster.WasRemoved(d.deps.NodeID) {
			d.log.Warn("nats: the door closes, since this node was removed from the cluster")
			d.stopServer() // clients go to the members
			return
		}
		d.dropPeers()
		addresses, complete := d.findRoutes(known)
		if now := d.deps.Cluster.Secure() != nil; now != secured {
			// The cluster was secured. All nodes do this in the same moment, and clients connect again.
			secured, used, routed = now, nil, false
		}
		if d.stopToRevive() {
			used, routed = nil, false
		}

		if d.deps.Cluster.ID() != "" && (complete || d.formed()) && !slices.Equal(addresses, used) {
			var err error
			if routed, err = d.useRoutes(addresses, routed); err != nil {
				if d.ctx.Err() == nil {
					d.fail(err)
				}
				return
			}
			used = addresses
		}

		select {
		case <-tick.C():
		case <-d.ctx.Done():
			return
		}
	}
}

// useRoutes gives the server a route to each address. That is this node too: their number is
// the size of the group that keeps JetStream's streams. It tells whether the server has routes: a
// node that is alone has none.
func (d *Door) useRoutes(addresses []string, routed bool) (bool, error) {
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

// findRoutes gives the addresses of the members' routes as far as they are known, and tells
// whether that is all of them. It asks nobody while all are connected.
func (d *Door) findRoutes(known map[string]string) (addresses []string, complete bool) {
	members := d.deps.Cluster.Members()
	srv := d.running()
	connected := srv != nil && srv.NumRemotes() >= len(members)-1

	complete = len(members) > 0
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
			complete = false
		}
	}
	slices.Sort(addresses)
	return addresses, complete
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
		return errs.New(errs.Internal, "the embedded server refuses other routes: %v", err).Wrap(err)
	}
	return nil
}
