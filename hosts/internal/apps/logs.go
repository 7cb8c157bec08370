package apps

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/agents"
	"nekoq/hosts/internal/table"
	"nekoq/internal/latency"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Limits of a request for logs.
const (
	defaultLogLines = 100
	maxLogLines     = 10000
	maxLogBytes     = 2 << 20 // of all hosts together; JSON may take six times as much
	maxHostLogBytes = 1 << 20
	logTimeout      = 5 * time.Second // for the agents
	relayTimeout    = logTimeout + 2*time.Second
)

type logQuery struct {
	host     string
	maxBytes int
	reply    chan *api.LogReply
}

// Logs reads the logs of an app from its hosts. Each node asks the agents that are connected to it;
// a request that names a node returns only those.
func (s *Service) Logs(ctx context.Context, r *api.LogsRequest) (*api.Logs, error) {
	cursors, err := checkLogsRequest(r)
	if err != nil {
		return nil, err
	}
	hosts, err := s.logHosts(ctx, r)
	if err != nil {
		return nil, err
	}

	latency.BeginWait(ctx) // for the agents

	var found sync.Map // api.HostLog by host
	var wg sync.WaitGroup
	for _, host := range hosts {
		query := api.LogQuery{AppRef: r.AppRef, Lines: r.Lines, After: cursors[host.Name], MaxBytes: min(maxLogBytes/len(hosts), maxHostLogBytes)}
		wg.Go(func() {
			if log, ok := s.askAgent(ctx, host, &query); ok {
				found.Store(host.Name, log)
			}
		})
	}
	if r.Node == "" && len(hosts) > 0 {
		for _, node := range s.Nodes.Others() {
			wg.Go(func() {
				for _, log := range s.askNode(ctx, node, *r) {
					found.LoadOrStore(log.Host, log)
				}
			})
		}
	}
	wg.Wait()

	out := &api.Logs{Hosts: []api.HostLog{}}
	for _, host := range hosts {
		log := api.HostLog{Host: host.Name, Error: "the host is not connected"}
		if stored, ok := found.Load(host.Name); ok {
			log = stored.(api.HostLog)
		} else if r.Node != "" {
			continue
		}
		if log.Cursor == "" && cursors[host.Name] != "" { // so that a reader who follows repeats nothing
			log.Cursor = host.Name + ":" + cursors[host.Name]
		}
		out.Hosts = append(out.Hosts, log)
	}
	return out, ctx.Err()
}

// checkLogsRequest fills in the defaults, and returns the agents' cursors by host.
func checkLogsRequest(r *api.LogsRequest) (map[string]string, error) {
	if err := checkRef(&r.AppRef); err != nil {
		return nil, err
	}
	if r.Lines = cmp.Or(r.Lines, defaultLogLines); r.Lines < 1 || r.Lines > maxLogLines {
		return nil, errs.Invalid("lines", r.Lines, fmt.Sprintf("1 to %d", maxLogLines))
	}

	cursors := map[string]string{}
	for _, after := range r.After {
		host, cursor, ok := strings.Cut(after, ":")
		if !ok {
			return nil, errs.Invalid("after", after, "a cursor of an earlier response")
		}
		cursors[host] = cursor
	}
	return cursors, nil
}

// logHosts returns the hosts that a request is for.
func (s *Service) logHosts(ctx context.Context, r *api.LogsRequest) (hosts []*table.Host, err error) {
	err = s.readApp(ctx, replica.Stale, r.AppRef.String(), func(app *appView) error {
		all, err := allHosts(app.view)
		if err != nil {
			return err
		}
		instances, err := app.instances(all)
		for i := range instances {
			if host := instances[i].host; r.Host == "" || r.Host == host.Name {
				hosts = append(hosts, host)
			}
		}
		return err
	})
	if err == nil && r.Host != "" && len(hosts) == 0 {
		err = errs.New(errs.NotFound, "host: app %s has no instance on host %q", r.AppRef, r.Host).With(errs.Detail{Field: "host", Value: r.Host})
	}
	return hosts, err
}

// askNode returns the logs of the hosts on another node. If that fails, they appear as not connected.
func (s *Service) askNode(ctx context.Context, node string, r api.LogsRequest) []api.HostLog {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()

	r.Node = node
	logs, err := operation.CallNode(ctx, s.Nodes, node, &api.GetAppLogs, &r)
	if err != nil {
		s.Logger.Debug("apps: a node did not return logs", "node", node, "error", err)
		return nil
	}
	return logs.Hosts
}

// askAgent returns the log of a host, and false if the host has no stream on this node.
func (s *Service) askAgent(ctx context.Context, host *table.Host, query *api.LogQuery) (api.HostLog, bool) {
	query.ID, query.Node = rand.Uint64(), s.Nodes.Self()
	pending := &logQuery{host: host.Name, maxBytes: query.MaxBytes, reply: make(chan *api.LogReply, 1)}
	s.queries.Store(query.ID, pending)
	defer s.queries.Delete(query.ID)
	if !host.Online || !s.streams.Send(host.Name, &api.Assignment{LogQuery: query}) {
		return api.HostLog{}, false
	}

	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	select {
	case reply := <-pending.reply:
		log := api.HostLog{Host: host.Name, Text: strings.ToValidUTF8(string(reply.Text), "\uFFFD"), Error: reply.Error}
		if reply.Cursor != "" {
			log.Cursor = host.Name + ":" + reply.Cursor
		}
		return log, true
	case <-ctx.Done():
		return api.HostLog{Host: host.Name, Error: fmt.Sprintf("the agent did not respond within %v", logTimeout)}, true
	}
}

// ReportLog takes an agent's reply to a query. A reply that nobody waits for is dropped.
func (s *Service) ReportLog(ctx context.Context, r *api.LogReply) (*operation.Empty, error) {
	return &operation.Empty{}, agents.ReadAsCaller(ctx, &s.Deps, replica.Stale, func(_ *state.View, host *table.Host) error {
		stored, ok := s.queries.Load(r.ID)
		if !ok || stored.(*logQuery).host != host.Name {
			return nil
		}

		query, reply := stored.(*logQuery), *r
		reply.Text = append([]byte(nil), r.Text[:min(len(r.Text), query.maxBytes)]...)
		select {
		case query.reply <- &reply:
		default:
		}
		return nil
	})
}
