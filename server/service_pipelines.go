package server

import (
	"context"
	"net"
	"os"
	"sync"

	"nekoq/client"
	"nekoq/mq"
	"nekoq/pipelines"
	"nekoq/pipelines/connect"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/state"
	"nekoq/services/watch"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config"
	configapi "nekoq/warehouse/config/api"
)

const compRuntime = "pipeline-runtime"

var pipelinesService = service{
	name: "pipelines", toggle: "pipelines",
	register: func(reg *state.Registry, _ parts) { pipelines.Register(reg) },
	start: func(_ context.Context, a *App) (running, error) {
		s := pipelines.New(pipelines.Deps{
			Replica: a.replica, Events: a.hub, Nodes: nodes{a}, Auth: a.auth, Owners: a.owners(), Keys: a.keys, BuiltIn: a.hasRuntime(),
			Topics:       func() (pipelines.Topics, error) { return a.messaging() },
			Queues:       func() (pipelines.Queues, error) { return a.messaging() },
			LookupSecret: a.lookupSecret, SecretTopics: []watch.Topic{watch.TopicConfig, areas.Topic},
			Clock: a.clock, Logger: a.log, Metrics: a.onScrape,
		}, a.cfg.Pipelines)
		return running{instance: s, operations: s.Operations(), finders: s.Finders(), subjects: s.Subjects(), rules: s.Rules(), conditions: s.Conditions(), reseal: s.Reseal}, nil
	},
}

func (a *App) messaging() (*mq.Service, error) {
	if s := Find[*mq.Service](a); s != nil {
		return s, nil
	}
	return nil, errs.New(errs.ServiceOff, "topics and queues need the service mq, which is disabled on this node (services.mq)")
}

// lookupSecret reads a configuration item for a pipeline.
func (a *App) lookupSecret(ctx context.Context, view *state.View, area, group, key string, allow func(auth.Demand) error) (pipelines.Secret, error) {
	s := Find[*config.Service](a)
	if s == nil {
		return pipelines.Secret{}, errs.New(errs.ServiceOff, "secrets need the service warehouse, which is disabled on this node (services.warehouse)")
	}
	v, parts, err := s.LookupParts(ctx, view, configapi.Address{Area: area, Group: group, Key: key}, allow)
	if err != nil {
		return pipelines.Secret{}, err
	}
	return pipelines.Secret{
		Value: string(v.Bytes), Hash: v.Hash, Resource: configapi.SecretResource(v.Origin.Address),
		Confidential: v.Secret, Composed: parts.Count > 1, PlainHash: parts.PlainHash,
	}, nil
}

func (a *App) hasRuntime() bool {
	return a.cfg.Pipelines.Runtime == pipelines.RuntimeOn || a.cfg.Pipelines.Runtime == pipelines.RuntimeAuto && !a.cluster()
}

// addPipelineRuntime adds the built-in runtime. It is drained before the listeners, which it needs to
// hand its tasks over, and which must not wait for the polls of other runtimes.
func (a *App) addPipelineRuntime(needs []string) {
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup

	a.graph.Add(lifecycle.Component{
		Name: compRuntime, Needs: needs, Off: a.offReason(pipelinesService.toggle), Setting: settingOf(pipelinesService.toggle),
		Start: func(context.Context) error {
			if !a.hasRuntime() {
				return nil
			}
			if dir := a.cfg.Pipelines.RuntimeDir; dir != "" {
				if info, err := os.Stat(dir); err != nil || !info.IsDir() {
					return errs.Invalid("pipelines.runtime_dir", dir, "a directory that exists")
				}
			}
			running.Go(func() {
				if err := a.runPipelines(ctx); err != nil && ctx.Err() == nil {
					a.log.Error("the built-in runtime of pipelines has stopped; fix the cause and restart the node", "error", err)
				}
			})
			return nil
		},
		Drain: func(context.Context) error {
			stop()
			running.Wait()
			Find[*pipelines.Service](a).Drain()
			return nil
		},
	})
}

// runtimeConn is the server's end of a connection of the built-in runtime, which acts as the node.
type runtimeConn struct{ net.Conn }

func (a *App) runPipelines(ctx context.Context) error {
	if err := Find[*pipelines.Service](a).AwaitUse(ctx); err != nil {
		return err
	}

	c, err := client.New(client.Config{
		Endpoints: []string{"in-process"}, NoDiscovery: true, AnyNode: true, Name: compRuntime,
		Dialer: func(context.Context, string) (net.Conn, error) {
			return a.native.dialAs(func(server net.Conn) net.Conn { return runtimeConn{server} })
		},
	})
	if err != nil {
		return err
	}
	defer c.Close()

	cfg := &a.cfg.Pipelines
	return connect.Run(ctx, connect.Options{
		Client: c, Name: a.cfg.Node.ID, Labels: cfg.Labels(), Plugins: cfg.Plugins(), Dir: cfg.RuntimeDir, Disk: a.disk, Dial: a.outgoing.Dial, Logger: a.log,
	})
}
