package config

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"nekoq/internal/leader"
	"nekoq/internal/share"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// listenerRegistry tracks this node's listeners, which in this package are the clients that watch their
// configuration. A long-polling client stays listed for config.listener_linger between two polls.
type listenerRegistry struct {
	mu      sync.Mutex
	entries map[listenerKey]*listenerEntry
	active  share.Counter // open watches by user
	version uint64        // incremented on every change of the list
}

type listenerKey struct{ client, addr, area, group, key string }

// listenerEntry is one listener. refs counts its open watches. The registry's mutex guards the fields.
type listenerEntry struct {
	registry  *listenerRegistry
	listener  api.Listener
	refs      int
	idleSince time.Time // when refs became 0
}

func (r *listenerRegistry) register(s *Service, query *effectiveQuery, caller *auth.Principal) (*listenerEntry, error) {
	if limit := s.cfg.Load().listenerLimit(); !r.active.Acquire(limit.Max, caller.Name, 1) {
		return nil, errs.New(errs.TooManyRequests,
			"too many listening clients: %s (config.max_listeners); close unused watches, or raise the limit", r.active.Usage(limit)).
			With(errs.Detail{Field: "config.max_listeners", Limit: itoa(limit.Max)})
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	now := s.clock.Now()
	if len(r.entries) >= 2*s.cfg.Load().MaxListeners {
		r.sweep(now, 0)
	}

	k := listenerKey{query.Client, query.IP, query.Area, query.Group, query.Key}
	e := r.entries[k]
	if e == nil {
		e = &listenerEntry{registry: r, listener: api.Listener{
			Client: cmp.Or(query.Client, query.IP), Addr: query.IP, Labels: query.Labels, Door: caller.Door, Node: s.replica.NodeID(),
			Area: query.Area, Group: query.Group, Key: query.Key, Hash: query.Hash, Since: now.UTC(),
		}}
		r.entries[k] = e
		r.version++
	}

	e.refs++
	return e, nil
}

// set records the client's area and the hash of the configuration that it has.
func (e *listenerEntry) set(area, hash string) {
	e.registry.mu.Lock()
	defer e.registry.mu.Unlock()
	if e.listener.Area != area || e.listener.Hash != hash {
		e.listener.Area, e.listener.Hash = area, hash
		e.registry.version++
	}
}

func (r *listenerRegistry) unregister(e *listenerEntry, user string, now time.Time) {
	r.active.Release(user, 1)

	r.mu.Lock()
	defer r.mu.Unlock()
	if e.refs--; e.refs == 0 {
		e.idleSince = now
	}
}

// sweep removes the listeners that have had no open watch for linger or longer. The caller holds r.mu.
func (r *listenerRegistry) sweep(now time.Time, linger time.Duration) {
	for k, e := range r.entries {
		if e.refs == 0 && now.Sub(e.idleSince) >= linger {
			delete(r.entries, k)
			r.version++
		}
	}
}

// list removes expired listeners, and returns the others, sorted, with the registry's version.
func (r *listenerRegistry) list(now time.Time, linger time.Duration) ([]api.Listener, uint64) {
	r.mu.Lock()
	r.sweep(now, linger)
	out := make([]api.Listener, 0, len(r.entries))
	for _, e := range r.entries {
		out = append(out, e.listener)
	}
	version := r.version
	r.mu.Unlock()
	sortListeners(out)
	return out, version
}

// maxReportBytes limits the size of a report. config.max_reported limits the number of its listeners.
const maxReportBytes = 512 << 10

// A node repeats an unchanged report after refreshIntervals report intervals. A report older than
// staleIntervals intervals is taken to be from a node that is down.
const (
	refreshIntervals = 6
	staleIntervals   = 15
)

// reportLoop periodically replicates this node's listeners, so that every node can list them.
func (s *Service) reportLoop(ctx context.Context) {
	var reportedVersion uint64
	var reportedAt time.Time
	reported := false

	leader.Every(ctx, s.clock, s.cfg.Load().ReportInterval, func() {
		now := s.clock.Now()
		list, version := s.listeners.list(now, s.cfg.Load().ListenerLinger)
		refreshDue := now.Sub(reportedAt) >= refreshIntervals*s.cfg.Load().ReportInterval
		if (version == reportedVersion && !(refreshDue && reported)) || (len(list) == 0 && !reported) {
			reportedVersion = version
			return
		}

		timeoutCtx, cancel := context.WithTimeout(ctx, s.cfg.Load().ReportInterval+time.Second)
		report := s.buildReport(list)
		_, err := replica.Submit(replica.AsNode(timeoutCtx, "conf"), s.replica, table.KindReport, record.Encode(&report))
		cancel()
		if err != nil {
			if ctx.Err() == nil {
				s.log.Debug("config: failed to report listening clients; will retry at the next interval", "error", err)
			}
			return
		}

		reportedVersion, reportedAt, reported = version, now, len(list) > 0
	})
}

// buildReport returns a report with as many listeners as its limits allow.
func (s *Service) buildReport(list []api.Listener) table.Report {
	r := table.Report{Node: s.replica.NodeID()}
	remaining := maxReportBytes
	for i := range list {
		b, err := json.Marshal(list[i])
		if err != nil || i >= s.cfg.Load().MaxReported || len(b) > remaining {
			r.Omitted = len(list) - i
			break
		}
		remaining -= len(b)
		r.Listeners = append(r.Listeners, list[i])
	}
	return r
}

// withdrawReport deletes this node's report. It ignores failures, because the report expires anyway.
func (s *Service) withdrawReport(ctx context.Context) error {
	hasReport := false
	_ = replica.WithView(ctx, s.replica, replica.Stale, func(v *state.View) error { // the state may not be available
		return table.Reports(v, func(r *table.Report) { hasReport = hasReport || r.Node == s.replica.NodeID() })
	})
	if !hasReport {
		return nil
	}
	timeoutCtx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	emptyReport := record.Encode(&table.Report{Node: s.replica.NodeID()})
	if _, err := replica.Submit(replica.AsNode(timeoutCtx, "conf"), s.replica, table.KindReport, emptyReport); err != nil {
		s.log.Info("config: failed to withdraw the report of listening clients; it will expire", "error", err)
	}
	return nil
}

// Listeners lists the listening clients of all nodes, with the hash of each one's configuration. The data
// of other nodes may be config.report_interval old.
func (s *Service) Listeners(ctx context.Context, req api.ListenersRequest) (*api.ListenerList, error) {
	if err := req.Check(); err != nil {
		return nil, err
	}
	v, err := s.view(ctx, true /* stale */)
	if err != nil {
		return nil, err
	}
	defer v.Release()
	if err := checkAreaExists(v, req.Area); err != nil {
		return nil, err
	}
	now := s.clock.Now()
	all, _ := s.listeners.list(now, s.cfg.Load().ListenerLinger)
	out := &api.ListenerList{Listeners: []api.Listener{}}
	err = table.Reports(v, func(report *table.Report) {
		if report.Node != s.replica.NodeID() && now.Sub(report.Time) < staleIntervals*s.cfg.Load().ReportInterval {
			all = append(all, report.Listeners...)
			out.Left += report.Omitted
		}
	})
	if err != nil {
		return nil, err
	}
	visible := visibleItems(ctx)
	all = slices.DeleteFunc(all, func(l api.Listener) bool {
		isHidden := !visible.Shows(l.Area + "/" + l.Group + "/" + l.Key)
		isOtherArea := req.Area != "" && l.Area != req.Area
		isOtherGroup := req.Group != "" && l.Group != req.Group
		isOtherKey := req.Key != "" && l.Key != req.Key
		return isHidden || isOtherArea || isOtherGroup || isOtherKey
	})
	sortListeners(all)
	if req.Explain {
		if out.Behind, err = s.explainListeners(ctx, v, all); err != nil {
			return nil, err
		}
	}

	out.Total = len(all)
	after := string(req.Cursor())
	for i := range all {
		if after != "" && listenerSortKey(&all[i]) <= after {
			continue
		}
		if operation.IsPageFull(&req.Page, out.Listeners) {
			out.GoOnAt([]byte(listenerSortKey(&out.Listeners[len(out.Listeners)-1])))
			break
		}
		out.Listeners = append(out.Listeners, all[i])
	}
	return out, nil
}

// explainListeners sets each listener's canary releases, and marks the listeners whose configuration is
// outdated. It returns their number.
func (s *Service) explainListeners(ctx context.Context, v *state.View, all []api.Listener) (behind int, err error) {
	for i := range all {
		if err := ctx.Err(); err != nil {
			return 0, errs.From(err)
		}
		l := &all[i]
		hash, canaries, err := s.versionFor(ctx, v, l)
		if err != nil {
			return 0, err
		}
		l.Gray, l.Behind = canaries, hash != l.Hash
		if l.Behind {
			behind++
		}
	}
	return behind, nil
}

// versionFor returns the configuration hash that a listener should have, and the canary releases that apply to it.
func (s *Service) versionFor(ctx context.Context, v *state.View, l *api.Listener) (hash string, canaries []string, err error) {
	query, err := newEffectiveQuery(api.EffectiveRequest{
		Area:   l.Area,
		Group:  l.Group,
		Key:    l.Key,
		Client: l.Client,
		IP:     l.Addr,
		Labels: l.Labels,
	})
	if err != nil {
		return "", nil, err
	}
	res := s.newResolver(ctx, v, &query.client)
	key := cacheKey{l.Area, l.Group, l.Key}
	if e, ok := s.cache.get(key, res); ok { // the result is the same for all clients
		return e.hash, nil, nil
	}

	id := listenerID{listenerSortKey(l), l.Since.UnixNano()}
	if cached, ok := s.versions.get(id, res); ok {
		return cached.hash, cached.canaries, nil
	}
	list := res.findRequested(l.Area, query)
	for i := range list {
		if f := &list[i]; f.canary != "" {
			canaries = append(canaries, f.address.Path()+"/"+f.canary)
		}
	}
	e, err := res.evaluate(l.Area, list, false /* withValues */)
	if err != nil {
		return "", nil, err
	}
	if res.sawSecret && e.hash != l.Hash { // a client that may not read the secrets has a different hash
		res.mayReadSecret = func(api.Address) bool { return false }
		withoutSecrets, err := res.evaluate(l.Area, list, false /* withValues */)
		if err != nil {
			return "", nil, err
		}
		if withoutSecrets.hash == l.Hash {
			e = withoutSecrets
		}
	}
	s.cache.put(key, res, e)
	if res.sawCanary || res.sawSecret {
		s.versions.put(id, res, listenerVersion{e.hash, canaries})
	}
	return e.hash, canaries, nil
}

// versionCache holds the results of versionFor that depend on the client, until the next change of items
// or areas. Open portal pages request them repeatedly.
type versionCache struct {
	revisionCache[listenerID, listenerVersion]
}

type listenerID struct {
	sortKey string
	since   int64
}

type listenerVersion struct {
	hash     string
	canaries []string
}

func (c *versionCache) put(id listenerID, res *resolver, v listenerVersion) {
	c.mu.Lock()
	defer c.mu.Unlock()
	itemsRevision, areasRevision := res.index.Counters.Revision, res.tree.Revision()
	if c.entries == nil || itemsRevision != c.itemsRevision || areasRevision != c.areasRevision || len(c.entries) >= maxCached {
		c.itemsRevision, c.areasRevision, c.entries = itemsRevision, areasRevision, map[listenerID]listenerVersion{}
	}
	c.entries[id] = v
}

// listenerSortKey returns a listener's position in the sorted list, which also serves as the page cursor.
func listenerSortKey(l *api.Listener) string {
	return strings.Join([]string{l.Area, l.Group, l.Key, l.Client, l.Addr, l.Node}, "\x00")
}

func sortListeners(l []api.Listener) {
	slices.SortFunc(l, func(a, b api.Listener) int {
		return cmp.Or(cmp.Compare(a.Area, b.Area), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Key, b.Key),
			cmp.Compare(a.Client, b.Client), cmp.Compare(a.Addr, b.Addr), cmp.Compare(a.Node, b.Node))
	})
}
