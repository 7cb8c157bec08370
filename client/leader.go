package client

import (
	"context"
	"encoding/json"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/errs"
	"nekoq/services/wire"
)

// leaderPollInterval is how often an active client asks which node is the leader. Until it learns of a
// new leader, its current node forwards the requests.
const leaderPollInterval = time.Second

// followsLeader reports whether the client should send its requests to the cluster's leader.
func (c *Config) followsLeader() bool { return !c.AnyNode && !c.Spread && !c.FailFast }

// followLeader keeps the leader as the preferred endpoint, which saves requests one hop. It connects
// before it switches, so no request waits for the dial and an unreachable leader is never preferred. It
// runs until the client is closed.
func (p *pool) followLeader() {
	t := time.NewTicker(leaderPollInterval)
	defer t.Stop()

	info := p.info()
	for {
		p.preferLeader(&info)
		for idle := true; idle; idle = !p.used.Swap(false) { // an idle client does not poll
			if !wake.Wait(p.c.ctx, t.C) {
				return
			}
		}

		resp, err := p.fetchServerInfo()
		if err == nil {
			info = resp
			p.updateInfo(info)
		}
	}
}

// fetchServerInfo requests up-to-date server information over an open connection.
func (p *pool) fetchServerInfo() (info wire.ServerInfo, err error) {
	ctx, cancel := context.WithTimeout(p.c.ctx, p.c.cfg.DialTimeout)
	defer cancel()
	conn := p.openConn()
	if conn == nil {
		return info, errs.New(errs.Unavailable, "not connected to a server")
	}
	resp, err := conn.Do(ctx, wire.Request{Method: wire.MethodHello})
	if err == nil {
		err = json.Unmarshal(resp, &info)
	}
	return info, err
}

// preferLeader connects to the leader if necessary, and then makes it the preferred endpoint.
func (p *pool) preferLeader(info *wire.ServerInfo) {
	if info.Leader == "" || info.Leader == info.NodeID || p.onReplicas.Load() {
		return
	}

	ctx, cancel := context.WithTimeout(p.c.ctx, p.c.cfg.DialTimeout)
	defer cancel()

	for i, ep := range *p.endpoints.Load() {
		conn := ep.openConn()
		switch {
		case conn != nil && !reachesLeader(conn, info):
			continue
		case conn == nil && (ep.addr != info.LeaderEndpoint || !ep.ready()):
			continue
		case conn == nil:
			var err error
			deadline, _ := ctx.Deadline()
			if _, conn, err = ep.getConn(ctx, deadline); err != nil || !reachesLeader(conn, info) {
				continue
			}
		}

		p.current.Store(uint32(i))
		return
	}
}

// reachesLeader reports whether conn goes to the leader that info names. The endpoints may include another
// site, whose nodes have the same IDs. A cluster that was still forming has named no ID.
func reachesLeader(conn *wire.Conn, info *wire.ServerInfo) bool {
	server := conn.ServerInfo()
	return server.NodeID == info.Leader && (server.ClusterID == info.ClusterID || server.ClusterID == "")
}

// openConn returns a connection that is already open, to the preferred endpoint if possible, or nil.
func (p *pool) openConn() *wire.Conn {
	eps, start := *p.endpoints.Load(), int(p.current.Load())
	for i := range eps {
		if conn := eps[(start+i)%len(eps)].openConn(); conn != nil {
			return conn
		}
	}
	return nil
}

// openConn returns a usable connection that is already open, or nil.
func (ep *endpoint) openConn() *wire.Conn {
	for _, s := range ep.slots {
		if c := s.conn.Load(); c != nil && !c.Draining() && c.Err() == nil {
			return c
		}
	}
	return nil
}
