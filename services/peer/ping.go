package peer

import (
	"cmp"
	"context"
	"time"

	"nekoq/internal/wake"
	"nekoq/services/peer/api"
	"nekoq/services/peer/internal/table"
)

// pingLoop periodically refreshes the member table and the certificates, and pings the other nodes.
func (s *Service) pingLoop() {
	t := s.clock.NewTicker(s.cfg.PingInterval)
	defer t.Stop()
	for {
		s.roster.refreshIfChanged()
		s.syncTrust()
		if !s.pinger.pingAll() {
			return
		}
		if !wake.Wait(s.tasks.ctx, t.C()) {
			return
		}
	}
}

// pinger fetches the reports of other nodes, and passes them to the failure detector and the clocks.
type pinger struct {
	env
	tasks     *taskGroup
	roster    *roster
	cluster   *clusterClient
	health    *health
	clocks    *clockSync
	ownReport func() api.Report
}

// pingAll starts a ping of every other node whose previous one has ended. It returns false if this node is stopping.
func (p *pinger) pingAll() bool {
	if len(p.roster.others()) == 0 { // otherwise each ping does it
		p.clocks.compare()
	}

	for _, id := range p.roster.others() {
		var inFlight bool
		p.health.update(id, func(n *peerHealth) {
			inFlight = n.pinging
			n.pinging = true
		})
		if inFlight {
			continue
		}
		if !p.tasks.spawn(func() { p.pingOnce(id) }) {
			return false
		}
	}
	return true
}

// pingOnce pings a node and logs a change of its liveness.
func (p *pinger) pingOnce(id string) {
	ctx, cancel := context.WithTimeout(p.tasks.ctx, max(p.cfg.PingInterval, p.cfg.DialTimeout))
	defer cancel()
	_, err := p.ping(ctx, id)
	alive := p.health.alive(id)
	p.health.update(id, func(n *peerHealth) {
		n.downSince = cmp.Or(n.downSince, p.clock.Now())
		if alive {
			n.downSince = time.Time{}
		}
	})
	if !alive && p.health.awaitsFirstStart(id) {
		p.health.update(id, func(n *peerHealth) { n.pinging = false })
		return
	}

	var wasAlive, known bool
	p.health.update(id, func(n *peerHealth) {
		n.pinging = false
		wasAlive = n.alive
		known = n.aliveKnown
		n.alive = alive
		n.aliveKnown = true
	})
	rejection, _ := asRejection(err)
	switch {
	case alive && !wasAlive && known:
		p.log.Info("a node is reachable again", "node", id)
	case rejection != nil: // logged by handleRejection
	case !alive && (wasAlive || !known) && p.tasks.ctx.Err() == nil:
		p.log.Warn("a node is not responding", "node", id, "error", err)
	}
}

// ping fetches and records a node's report, and compares the clocks again.
func (p *pinger) ping(ctx context.Context, id string) (api.Report, error) {
	sentAt := p.clock.Now()
	sent := time.Now() // the meter uses the monotonic clock
	r, err := callJSON[api.Done, api.Report](ctx, p.cluster, id, methodPing, api.Done{})
	if err == nil {
		p.health.recordReport(id, r, p.clock.Now().Sub(sentAt))
		p.cluster.attached.noteProgress(sent, &r)
	}
	p.clocks.compare()
	return r, err
}

// collectReports pings all members in parallel and returns their reports by node ID. The timeout is
// short, so that a dead node does not delay the status.
func (p *pinger) collectReports(ctx context.Context, snap *table.Snapshot) map[string]api.Report {
	type result struct {
		id string
		r  api.Report
		ok bool
	}

	ctx, cancel := context.WithTimeout(ctx, min(p.cfg.CallTimeout, p.cfg.DialTimeout))
	defer cancel()
	members := p.roster.list(snap)
	results := make(chan result, len(members))
	for _, m := range members {
		if m.ID == p.nodeID {
			results <- result{m.ID, p.ownReport(), true}
			continue
		}
		if !p.tasks.spawn(func() {
			r, err := p.ping(ctx, m.ID)
			results <- result{m.ID, r, err == nil}
		}) {
			results <- result{id: m.ID}
		}
	}

	out := map[string]api.Report{}
	for range members {
		if res := <-results; res.ok {
			out[res.id] = res.r
		}
	}
	return out
}
