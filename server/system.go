package server

import (
	"context"
	"strings"
	"time"

	"nekoq/internal/share"
	"nekoq/server/internal/clientlist"
	"nekoq/server/system"
	accessapi "nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/operation"
	"nekoq/services/peer/api"
)

// systemComponent runs the operations on the node and the cluster themselves, such as status, members and logs.
func systemComponent(n *node) lifecycle.Component {
	return lifecycle.Component{
		Name: compSystem, Needs: []string{compReplica}, Start: systemWiring{n}.start,
		Stop: func(ctx context.Context) error { return n.system.Stop(ctx) },
	}
}

type systemWiring struct{ *node }

func (w systemWiring) start(context.Context) error {
	var members system.Cluster = w.peers
	if !w.isCluster() {
		members = &system.Alone{
			ID: w.cfg.Node.ID, HTTP: w.cfg.HTTP.Listen, Native: w.cfg.Native.Listen, Software: version, Clock: w.clock, Machine: w.machine,
			Replica: w.replica, Disk: w.diskSpace,
		}
	}
	members = system.WithStreams{Cluster: withModes{members, w.node}, Streams: streamHealth(w).list}
	w.scrapeMetrics.MustRegister(system.StreamSource(streamHealth(w).list))

	w.system = system.New(system.Deps{
		NodeID: w.cfg.Node.ID, Mode: w.cfg.Mode, Version: version, Insecure: w.certs.Insecure, Started: w.started, Clock: w.clock,
		Graph: w.graph, Replica: w.replica, Cluster: members, State: w.machine, Nodes: w.cluster, Past: system.NewHistory(w.metrics, w.clock),
		Log: w.telemetry.Tail, Settings: w.settings.list, Rules: w.catalog.attentionRules, Auth: w.auth,
		Disk: w.diskSpace, DiskAlarm: w.diskAlarm, DiskUsers: w.diskUsers, DataDir: w.dir.Path,
		Doors: w.connections, Rates: w.inbound.Rates, Inbound: w.inbound,
	})
	w.scrapeMetrics.MustRegister(w.system.Collector(), w.certs)
	w.system.Start()

	w.catalog.add(running{
		operations:     append(w.system.Operations(handshake(w).serverInfo), accessapi.CreateCertificate.Do(w.certs.IssueUser)),
		attentionRules: []console.Rule{{Code: "limit_nearly_reached", Judge: w.judgeClientLimits}},
		watchSubjects:  []console.Subject{clusterSubject(members), attentionSubject(w.system)},
		searchFinders: []console.Finder{
			{Kind: "members", Find: w.findMembers},
			{Kind: "settings", Find: w.findSettings},
			{Kind: "documents", Find: w.findDocuments},
		},
	})
	return nil
}

// connections returns the running listeners whose clients stay connected.
func (w systemWiring) connections() []system.Connections {
	all := []system.Connections{clientlist.Of(compNative, w.clientPort)}
	for _, l := range w.listeners {
		run := w.catalog.listener(l.name)
		if _, skipped := run.(skippedListener); l.clients != nil && run != nil && !skipped {
			all = append(all, l.clients())
		}
	}
	return all
}

// judgeClientLimits warns of the limits of requests and connections. Listeners add theirs when they start.
func (w systemWiring) judgeClientLimits(ctx context.Context) (notices []console.Notice) {
	judge := func(setting, items string, usage share.Usage) {
		limit := console.SharedLimit{
			Name: setting, Items: items, Node: w.cfg.Node.ID, Link: console.Link("cluster", w.cfg.Node.ID+"/clients"),
			Remedy: "Stop a client that leaks them with nekoq clients refuse, or raise " + setting,
			Usage:  func(context.Context) share.Usage { return usage },
		}
		notices = append(notices, limit.Rule().Judge(ctx)...)
	}

	judge("http.max_concurrent_requests", "concurrent requests", w.http.ConcurrentRequests())
	judge("http.max_waiting", "waiting requests", w.http.WaitingRequests())
	for _, limit := range w.inbound.ConnLimits() {
		judge(limit.Setting(), "connections", limit.Usage())
	}
	return notices
}

func (w systemWiring) findMembers(_ context.Context, q *console.Query) error {
	for _, m := range w.system.Cluster.Members() {
		if rank := max(q.Match(m.ID), min(q.Match(m.Address), console.Word)); rank != console.None && q.Go([]byte(m.ID)) {
			q.Found(console.Found{
				Name: m.ID, Where: m.Address, Rank: rank, Link: console.Link("cluster", m.ID),
				Needs: api.GetCluster.Needs(&operation.Empty{}),
			})
		}
	}
	return nil
}

func (w systemWiring) findSettings(_ context.Context, q *console.Query) error {
	for _, set := range w.settings.list() {
		if rank := max(q.Match(set.Key), min(q.Match(set.Text), console.InContents)); rank != console.None && q.Go([]byte(set.Key)) {
			q.Found(console.Found{
				Name: set.Key, Snippet: set.Text, Rank: rank, Link: console.Link("cluster", w.cfg.Node.ID+"/settings") + "?filter=" + set.Key,
				Needs: api.GetSettings.Needs(&api.NodeRequest{}),
			})
		}
	}
	return nil
}

// findDocuments searches the operations and error codes that the page /docs describes.
func (w systemWiring) findDocuments(_ context.Context, q *console.Query) error {
	found := func(name, text, anchor string) {
		rank := min(q.Match(name), console.Word)
		snippet, ok := q.MatchContent([]byte(name + ": " + text))
		if ok && q.Go([]byte(name)) {
			q.Found(console.Found{Name: name, Snippet: snippet, Rank: max(rank, console.InContents), Link: "/docs#" + anchor})
		}
	}
	for _, o := range w.catalog.operations() {
		if len(o.Routes) > 0 {
			found(o.Summary, o.Routes[0].String()+" "+o.Text, strings.NewReplacer(".", "-", "_", "-").Replace(o.Name))
		}
	}
	for _, e := range errs.Table {
		found(string(e.Code), e.Doc, "code-"+string(e.Code))
	}
	return nil
}

// clusterSubject adds the members and their health to the change stream.
func clusterSubject(c system.Cluster) console.Subject {
	return console.Subject{
		Kind:  "cluster",
		Needs: func(string) []auth.Demand { return api.GetCluster.Needs(&operation.Empty{}) },
		State: func(ctx context.Context) (any, error) {
			status, err := c.Status(ctx)
			for i := range status.Nodes {
				// These would make every poll look like a change.
				n := &status.Nodes[i]
				if n.Alive {
					n.LastSeen = nil
				}
				if !n.Behind {
					n.LagAge = 0
				}
			}
			return status, err
		},
	}
}

// attentionSubject adds the list of what needs attention to the change stream.
func attentionSubject(s *system.Service) console.Subject {
	return console.Subject{
		Kind:     "attention",
		Needs:    func(string) []auth.Demand { return api.GetAttention.Needs(&api.NodeRequest{}) },
		State:    func(ctx context.Context) (any, error) { return s.Attention(ctx, &api.NodeRequest{}) },
		Interval: 5 * time.Second,
		Filtered: true,
	}
}

// withModes adds the site's mode to the cluster's status, and marks the nodes that are in maintenance.
type withModes struct {
	system.Cluster
	node *node
}

func (m withModes) Status(ctx context.Context) (api.Cluster, error) {
	status, err := m.Cluster.Status(ctx)
	status.Site = m.node.site.Mode().String()
	m.node.maintenance.Mark(ctx, &status)
	return status, err
}
