package server

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/configs"
	"nekoq/internal/idempotency"
	"nekoq/server/internal/apidoc"
	"nekoq/server/system"
	access "nekoq/services/access/api"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/lease"
	"nekoq/services/lifecycle"
	"nekoq/services/peer"
	"nekoq/services/replica/local"
	"nekoq/services/replica/raftnode"
	"nekoq/services/state"
	"nekoq/services/telemetry"
	"nekoq/services/watch"
)

// The components of the graph. "replica" makes the parts of the replicated
// state that services hang their leader loops on; "consensus" runs them. So a
// service is made between the two, and a door after both.
const (
	compData      = "data"
	compSecrets   = "secrets"
	compState     = "state"
	compReplica   = "replica"
	compLease     = "lease"
	compSessions  = "sessions"
	compConsensus = "consensus"
	compSystem    = "system"
	compHTTP      = "http"
	compNative    = "native"
	compTelemetry = "telemetry"
	compAdmission = "admission"
)

func (a *App) components() {
	a.graph.Add(lifecycle.Component{Name: compTelemetry, Stop: a.tele.Shutdown})
	a.graph.Add(lifecycle.Component{Name: compData, Needs: []string{compTelemetry}, Start: a.startData, Stop: a.stopData, Failed: a.failure(compData)})
	a.graph.Add(lifecycle.Component{
		Name: compState, Needs: []string{compData}, Start: a.startState, Stop: a.stopState, Failed: a.failure(compState), StartTimeout: stateStartTimeout,
		Ready: func(context.Context) error { return a.machine.Storage() },
	})
	a.graph.Add(lifecycle.Component{Name: compSecrets, Needs: []string{compData}, Start: a.startSecrets, StartTimeout: time.Minute})
	a.graph.Add(lifecycle.Component{Name: compReplica, Needs: []string{compState, compSecrets}, Start: a.startReplica})
	a.graph.Add(lifecycle.Component{Name: compLease, Needs: []string{compReplica}, Start: a.startLease})
	a.graph.Add(lifecycle.Component{Name: compSessions, Needs: []string{compReplica}, Start: func(context.Context) error {
		a.idempotency = idempotency.Store{Replica: a.replica, Keys: a.keys, Clock: a.clock}
		a.replica.OnLeader(compSessions, a.expireSessions)
		return nil
	}})
	services := a.addServices()
	loops := append([]string{compReplica, compLease, compSessions, compSystem}, services...)
	doors := append([]string{compSystem, compConsensus}, services...)

	a.graph.Add(lifecycle.Component{
		Name: compConsensus, Needs: loops, Start: a.startConsensus, Stop: a.stopConsensus, Ready: a.consensusReady,
		Failed: a.failure(compConsensus), StopTimeout: 20 * time.Second,
	})
	doors = append(doors, a.addTLS()...)
	a.graph.Add(lifecycle.Component{Name: compAdmission, Needs: []string{maintenanceService.name, compConsensus}, Start: a.maintenance.Start, Ready: a.maintenance.Ready})
	a.graph.Add(lifecycle.Component{Name: compSystem, Needs: []string{compReplica}, Start: a.startSystem, Stop: func(ctx context.Context) error { return a.system.Stop(ctx) }})
	a.graph.Add(lifecycle.Component{
		Name: compHTTP, Needs: doors, Start: a.startHTTP, Drain: a.http.Drain, Stop: a.http.Stop,
		Failed: a.http.Failed(), DrainTimeout: a.cfg.HTTP.DrainTimeout + time.Second,
	})
	a.graph.Add(lifecycle.Component{
		Name: compNative, Needs: doors, Start: a.startNative, Drain: a.native.drain, Stop: a.native.stop, Failed: a.native.failed,
	})
	listeners := a.addDoors(doors)
	a.addBackupSchedule(append(listeners, compNative))
	a.addPipelineRuntime([]string{pipelinesService.name, compHTTP, compNative})
	a.addAnnouncement(append(doors, compHTTP, compNative))
}

// failure is the channel on which a component reports that it cannot go on.
func (a *App) failure(component string) chan error {
	ch, ok := a.failures[component]
	if !ok {
		ch = make(chan error, 1)
		a.failures[component] = ch
	}
	return ch
}

// passFailure hands an error from a component's own channel on to it.
func (a *App) passFailure(component string, from <-chan error) {
	to := a.failure(component)
	a.background.Go(func() {
		select {
		case err := <-from:
			to <- err
		case <-a.ended:
		}
	})
}

// watchFailure hands err() to the component's channel once failed is closed.
func (a *App) watchFailure(component string, failed <-chan struct{}, err func() error) {
	ch := a.failure(component)
	a.background.Go(func() {
		select {
		case <-failed:
			if e := err(); e != nil {
				ch <- e
			}
		case <-a.ended:
		}
	})
}

func (a *App) newTelemetry() (err error) {
	a.tele, err = telemetry.New(context.Background(), a.cfg.Telemetry, telemetry.Info{Version: version, NodeID: a.cfg.Node.ID}, a.deps.Log)
	if err != nil {
		return err
	}
	a.log, a.onScrape = a.tele.Log, prometheus.NewRegistry()
	if a.deps.Logger != nil {
		a.log = a.deps.Logger
	}
	return nil
}

// gatherAll is what /metrics shows.
func (a *App) gatherAll() prometheus.Gatherer {
	return prometheus.Gatherers{a.tele.Registry, a.onScrape}
}

func (a *App) newHTTP() (err error) {
	cfg := a.cfg.HTTP
	a.http, err = httpapi.New(cfg, httpapi.Deps{
		Log: a.log, AccessLog: a.tele.AccessLog, Auth: a.auth, Identify: a.identifyRequest, Metrics: a.tele.Registry, Gatherer: a.gatherAll(),
		Tracing: a.tele.Tracing, Version: version, Door: a.doors.Door("http"), Authorities: a.tls.Bundle,
		Nodes: nodes{a},
		Tasks: a.tasks,
		Ready: a.graph.Ready, ReadyFor: a.readyFor,
		Report: func(ctx context.Context) string { return report(ctx, a.graph) },
	})
	if err == nil {
		a.http.UseIdempotency(&a.idempotency)
		apidoc.Describe(a.http)
	}
	return err
}

// readyFor tells whether one service can serve. Those that need no leader answer for themselves.
func (a *App) readyFor(ctx context.Context, name string) error {
	var names []string
	for _, s := range a.services {
		if s.toggle == "" || s.name != s.toggle {
			continue
		}
		names = append(names, s.name)
		if s.name != name {
			continue
		}

		if off := a.offReason(s.toggle); off != "" {
			return errs.New(errs.ServiceOff, "service %s is disabled: %s", name, off)
		}
		if s.ready == nil {
			return a.graph.Ready(ctx)
		}

		for _, c := range a.graph.Snapshot() {
			if (c.Name == compHTTP || c.Name == name) && c.State != lifecycle.StateReady && c.State != lifecycle.StateStarted {
				return errs.New(errs.Unavailable, "%s is %s", c.Name, c.State)
			}
		}
		return s.ready(ctx, a)
	}

	return errs.Invalid("service", name, "one of "+strings.Join(names, ", "))
}

// report is the body of /readyz?verbose: one line a component.
func report(ctx context.Context, g *lifecycle.Graph) string {
	var b strings.Builder
	ready := "ready"
	if err := g.Ready(ctx); err != nil {
		ready = "not ready: " + errs.From(err).Message
	}
	b.WriteString(ready + "\n")

	for _, s := range g.Snapshot() {
		b.WriteString(s.Name + ": " + string(s.State))
		switch {
		case s.OffReason != "":
			b.WriteString(" (" + s.OffReason + ")")
		case s.Error != "":
			b.WriteString(" (" + s.Error + ")")
		}
		if len(s.Needs) > 0 {
			b.WriteString(", needs " + strings.Join(s.Needs, ", "))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func (a *App) startData(context.Context) error {
	if err := a.openDataDir(); err != nil {
		return err
	}
	a.openDiskAccount()
	return nil
}

func (a *App) stopData(context.Context) error {
	close(a.ended)
	a.background.Wait()
	if a.temporary {
		return os.RemoveAll(a.dataDir)
	}
	return nil
}

func (a *App) startState(ctx context.Context) error {
	folder, err := os.Stat(a.dataDir)
	if err != nil {
		return err
	}
	if err := a.refuseEmptiedState(); err != nil {
		return err
	}

	a.hub = watch.NewHub(watch.Options{Logger: a.log, Registerer: a.tele.Registry})
	mode := state.Synced
	switch {
	case a.cluster():
		mode = state.Logged
	case a.temporary:
		mode = state.Volatile
	}
	m, err := a.openState(ctx, state.Options{
		Path: a.statePath(), Registry: a.registry, Events: a.hub, Mode: mode, Config: a.cfg.State,
		Logger: a.log, Metrics: a.tele.Registry, Faults: a.stateFaults(), Reclaim: a.disk.Reclaim,
	})
	if err != nil {
		a.hub.Close()
		return err
	}

	a.machine = m
	a.watchFailure(compState, m.Done(), func() error {
		if a.cluster() {
			return raftnode.WithSkipAdvice(m.Err())
		}
		return m.Err()
	})
	if mode == state.Synced {
		a.markState()
	}
	if fail := a.failure(compData); mode != state.Volatile {
		a.background.Go(func() { a.guardDataDir(folder, fail) })
	}
	if a.process {
		paceCollector(a.ended)
		a.background.Go(a.returnMemory)
	}
	return nil
}

func (a *App) stopState(context.Context) error {
	a.hub.Close()
	return a.machine.Close()
}

func (a *App) startReplica(context.Context) error {
	if err := a.checkFolderMode(); err != nil {
		return err
	}
	if !a.cluster() {
		r, err := local.New(local.Options{
			NodeID: a.cfg.Node.ID, Machine: a.machine, Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry, Config: a.cfg.LocalSwitch,
		})
		if err != nil {
			return err
		}
		a.local, a.replica = r, r
		a.access.Attach(r)
		return nil
	}

	keeper, err := a.openTrust()
	if err != nil {
		return err
	}
	p, err := peer.New(peer.Deps{
		NodeID: a.cfg.Node.ID, DataDir: a.dataDir, HTTP: a.cfg.HTTPAdvertise(), Native: a.cfg.NativeAdvertise(), Door: a.doors.Door("cluster"),
		Software: version, Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry, Trust: keeper, FirstStart: a.firstStart, Dial: a.deps.DialPeer,
	}, a.cfg.Cluster.Peer)
	if err != nil {
		return err
	}

	node, err := raftnode.New(raftnode.Options{
		NodeID: a.cfg.Node.ID, Addr: a.cfg.Node.ID, DataDir: a.dataDir, Machine: a.machine, Peers: p, Clock: a.clock,
		Logger: a.log, Metrics: a.tele.Registry, Config: a.cfg.Cluster.Raft, BeforeLog: a.deps.BeforeSync, Reclaim: a.disk.Reclaim,
	})
	if err != nil {
		return errors.Join(err, p.Stop(context.Background()))
	}

	node.Register(p.Mux())
	p.Attach(peer.Attached{Store: a.machine, Replica: node, Raft: peer.Adapt[raftnode.Server](node), Disk: node.Disk})
	a.peers, a.raft, a.replica = p, node, node
	a.access.Attach(node)
	return nil
}

func (a *App) startConsensus(ctx context.Context) error {
	a.background.Go(func() { a.machine.AutoDefragment(a.defragNode()) })
	if a.local != nil {
		a.watchFailure(compConsensus, a.local.Failed(), a.local.Err)
		a.local.Start()
		return nil
	}
	a.serveNodes()
	a.watchFailure(compConsensus, a.raft.Failed(), a.raft.Err)
	a.passFailure(compConsensus, a.peers.Failed())
	return a.peers.Start(ctx)
}

func (a *App) stopConsensus(ctx context.Context) error {
	if a.local != nil {
		return a.local.Shutdown(ctx)
	}
	// The port drains first: a node that is still being formed must not start Raft now.
	return errors.Join(a.peers.Drain(ctx), a.raft.Shutdown(ctx), a.peers.Stop(ctx))
}

func (a *App) consensusReady(ctx context.Context) error {
	if a.local != nil {
		return nil
	}
	if err := a.peers.Ready(ctx); err != nil {
		return err
	}
	if leader, _ := a.raft.Leader(); leader == "" {
		return errs.New(errs.NoLeader, "no leader: writes and linearizable reads wait for an election; stale reads still work")
	}
	return a.raft.Storage()
}

func (a *App) startLease(context.Context) (err error) {
	a.leases, err = lease.New(lease.Deps{Replica: a.replica, Clock: a.clock, Logger: a.log, Metrics: a.tele.Registry}, a.cfg.Lease)
	return err
}

func (a *App) startSystem(context.Context) error {
	var c system.Cluster = a.peers
	if a.local != nil {
		c = &system.Alone{
			ID: a.cfg.Node.ID, HTTP: a.cfg.HTTP.Listen, Native: a.cfg.Native.Listen, Software: version, Clock: a.clock, Machine: a.machine,
		}
	}
	c = maintained{c, a.maintenance}
	a.system = system.New(system.Deps{
		NodeID: a.cfg.Node.ID, Mode: a.cfg.Mode, Version: version, Insecure: a.insecure, Started: a.started, Clock: a.clock,
		Graph: a.graph, Replica: a.replica, Cluster: c, State: a.machine, Nodes: nodes{a}, Past: system.NewHistory(a.tele.Registry, a.clock),
		Log: a.tele.Tail, Settings: a.listSettings, Rules: a.listRules, Disk: a.diskRoom, Doors: a.connections, Rates: a.doors.Rates,
	})
	a.system.Start()
	a.addOperations(running{
		operations: append(a.system.Operations(a.hello), access.CreateCertificate.Do(a.certifyUser)), finders: a.ownFinders(c),
		subjects: []console.Subject{clusterSubject(c), attentionSubject(a.system)},
	})
	return nil
}

func (a *App) listSettings() []configs.Setting {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.settings.List()
}

func (a *App) listRules() []console.Rule {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.rules)
}

// memberRank is the node's position among the cluster's members, in the order of their IDs.
func (a *App) memberRank() (rank int) {
	if a.raft == nil {
		return 0
	}
	for _, s := range a.raft.Servers() {
		if s.ID < a.cfg.Node.ID {
			rank++
		}
	}
	return rank
}
