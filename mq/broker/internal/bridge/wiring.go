package bridge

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
func newBridge(ctx context.Context, srv *server.Server, deps Deps, onDisconnect func()) *Bridge {
	b := &Bridge{
		link:         link{Instance: &embedded.Instance{Server: srv}, subscriptions: natsserver.SubscriptionsOf(srv)},
		deps:         deps,
		streams:      deps.Service.Streams(),
		onDisconnect: onDisconnect,
	}
	b.ctx, b.cancel = context.WithCancel(auth.NewContext(ctx, auth.Principal{Name: "client", Door: "nats"}))
	b.out = &responder{ctx: b.ctx, link: &b.link, log: deps.Log}

	b.wirePublishing()
	b.wireAPI()
	return b
}

// wirePublishing creates the parts that take messages in and store them.
func (b *Bridge) wirePublishing() {
	b.backlogs = &backlogTracker{ctx: b.ctx, link: &b.link, tasks: &b.tasks, metrics: b.deps.Metrics}
	b.batchers = &batcherGroup{
		ctx:       b.ctx,
		tasks:     &b.tasks,
		backlogs:  b.backlogs,
		metrics:   b.deps.Metrics,
		queued:    semaphore.NewWeighted(b.deps.MaxQueued),
		maxQueued: b.deps.MaxQueued,
	}

	isLeader, _ := b.deps.Service.Leads()
	b.intake = &intake{
		ctx:       b.ctx,
		nodeID:    b.deps.NodeID,
		link:      &b.link,
		streams:   b.streams,
		batchers:  b.batchers,
		log:       b.deps.Log,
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
		maxPayload: b.deps.MaxPayload,
		service:    b.deps.Service,
		streams:    b.streams,
		logs:       b.deps.Logs,
		out:        b.out,
		metrics:    b.deps.Metrics,
		log:        b.deps.Log,
	}
}

// wireAPI creates the parts that serve calls, pulls and acknowledgements.
func (b *Bridge) wireAPI() {
	api := jsapi.New(jsapi.Deps{
		Service:       b.deps.Service,
		Auth:          b.deps.Auth,
		EncodeHeaders: protocol.EncodeHeaders,
		Nodes:         b.deps.Voters,
		Waiting:       func(stream string) map[string]int { return b.pulls.countWaiting(stream) },
		Changed: func(ctx context.Context, stream string) {
			b.intake.awaitTopic(ctx, stream)
			b.deps.Grants.ReauthorizeCaller(ctx)
		},
	})

	b.calls = &callServer{
		ctx:        b.ctx,
		maxPayload: b.deps.MaxPayload,
		link:       &b.link,
		tasks:      &b.tasks,
		heldAcks:   &b.heldAcks,
		api:        api,
		access:     b.deps.Access,
		auth:       b.deps.Auth,
		holds:      b.deps.Holds,
		forgetLost: b.deps.ForgetLost,
		addressOf:  b.deps.AddressOf,
		log:        b.deps.Log,
		slots:      make(chan struct{}, maxConcurrentCalls),
	}

	b.pulls = &pullServer{
		maxPayload: b.deps.MaxPayload,
		link:       &b.link,
		out:        b.out,
		api:        api,
		service:    b.deps.Service,
		streams:    b.streams,
		access:     b.deps.Access,
		policy:     b.deps.Policy,
		limits:     b.deps.Limits,
		log:        b.deps.Log,
		pulls:      map[consumerID]pullQueues{},
	}
	b.pulls.ctx, b.pulls.cancel = context.WithCancel(b.ctx)
	b.settler = &settler{ctx: b.ctx, api: api, streams: b.streams, pulls: b.pulls, out: b.out, held: &b.heldAcks}
}
