package broker

import (
	"context"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"golang.org/x/sync/semaphore"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/auth"
)

// newBridge returns a bridge that is not connected yet.
func newBridge(ctx context.Context, srv *server.Server, deps bridgeDeps, onDisconnect func()) *bridge {
	b := &bridge{
		link:         link{Instance: &embedded.Instance{Server: srv}, subscriptions: natsserver.SubscriptionsOf(srv)},
		deps:         deps,
		streams:      deps.service.Streams(),
		onDisconnect: onDisconnect,
	}
	b.ctx, b.cancel = context.WithCancel(auth.NewContext(ctx, auth.Principal{Name: "client", Door: "nats"}))
	b.out = &responder{ctx: b.ctx, link: &b.link, log: deps.log}

	b.wirePublishing()
	b.wireAPI()
	return b
}

// wirePublishing creates the parts that take messages in and store them.
func (b *bridge) wirePublishing() {
	b.backlogs = &backlogTracker{ctx: b.ctx, link: &b.link, tasks: &b.tasks, metrics: b.deps.metrics}
	b.batchers = &batcherGroup{
		ctx:       b.ctx,
		tasks:     &b.tasks,
		backlogs:  b.backlogs,
		metrics:   b.deps.metrics,
		queued:    semaphore.NewWeighted(b.deps.maxQueued),
		maxQueued: b.deps.maxQueued,
	}

	isLeader, _ := b.deps.service.Leads()
	b.intake = &intake{
		ctx:       b.ctx,
		nodeID:    b.deps.nodeID,
		link:      &b.link,
		streams:   b.streams,
		batchers:  b.batchers,
		log:       b.deps.log,
		receive:   b.receive,
		handlerOf: b.handlerOf,
		isLeader:  isLeader,
		subjects:  map[string]*nats.Subscription{},
		owners:    map[string]string{},
		followed:  map[string]topology.Topic{},
		topics:    map[string]*batcher{},
	}

	b.publisher = &publisher{
		ctx:        b.ctx,
		maxPayload: b.deps.maxPayload,
		service:    b.deps.service,
		streams:    b.streams,
		logs:       b.deps.logs,
		out:        b.out,
		metrics:    b.deps.metrics,
		log:        b.deps.log,
	}
}

// wireAPI creates the parts that serve calls, pulls and acknowledgements.
func (b *bridge) wireAPI() {
	api := jsapi.New(jsapi.Deps{
		Service:       b.deps.service,
		Auth:          b.deps.auth,
		EncodeHeaders: protocol.EncodeHeaders,
		Nodes:         b.deps.voters,
		Waiting:       func(stream string) map[string]int { return b.pulls.countWaiting(stream) },
		Changed: func(ctx context.Context, stream string) {
			b.intake.awaitTopic(ctx, stream)
			b.deps.grants.ReauthorizeCaller(ctx)
		},
	})

	b.calls = &callServer{
		ctx:        b.ctx,
		maxPayload: b.deps.maxPayload,
		link:       &b.link,
		tasks:      &b.tasks,
		api:        api,
		access:     b.deps.access,
		auth:       b.deps.auth,
		holds:      b.deps.holds,
		addressOf:  b.deps.addressOf,
		log:        b.deps.log,
		slots:      make(chan struct{}, maxConcurrentCalls),
	}

	b.pulls = &pullServer{
		ctx:        b.ctx,
		maxPayload: b.deps.maxPayload,
		link:       &b.link,
		out:        b.out,
		api:        api,
		service:    b.deps.service,
		streams:    b.streams,
		access:     b.deps.access,
		policy:     b.deps.policy,
		limits:     b.deps.limits,
		log:        b.deps.log,
		pulls:      map[consumerID]pullQueues{},
	}
	b.settler = &settler{ctx: b.ctx, api: api, streams: b.streams, pulls: b.pulls, out: b.out}
}
