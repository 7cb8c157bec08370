package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq"
	"nekoq/mq/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// A message does not say who sent it, unless it crosses from one account into another. So each node
// imports the JetStream API of the domain mq from its system account, and answers its own clients there.
// Their calls are then judged and audited as those of any other door.

// importedCalls are all subjects of that API but pulls, which the leader serves.
var importedCalls = []string{
	"INFO", "STREAM.>", "DIRECT.>", "CONSUMER.NAMES.>", "CONSUMER.LIST.>", "CONSUMER.INFO.>", "CONSUMER.CREATE.>", "CONSUMER.DURABLE.>",
	"CONSUMER.DELETE.>", "CONSUMER.PAUSE.>", "CONSUMER.UNPIN.>", "CONSUMER.RESET.>", "CONSUMER.LEADER.>",
}

// callPrefix takes the place of apiPrefix in the system account. No other server listens to it.
func callPrefix(srv *server.Server) string { return "$NEKOQ." + srv.ID() + "." }

// importCalls leads the calls of a server's clients into its system account, once for each server.
func importCalls(srv *server.Server) error {
	clients, system, to := srv.GlobalAccount(), srv.SystemAccount(), callPrefix(srv)
	if err := system.AddServiceExport(to+">", nil); err != nil {
		return err
	}

	for _, call := range importedCalls {
		if err := clients.AddServiceImport(system, apiPrefix+call, to+call); err != nil {
			return err
		}
		if err := clients.SetServiceImportSharing(system, to+call, true); err != nil {
			return err
		}
	}
	return nil
}

// maxCalls is how many calls a node carries out at a time. Others wait in the subscription.
const maxCalls = 256

// serveCalls answers what importCalls brings.
func (b *bridge) serveCalls() (err error) {
	b.calls, err = connectSystem(b.server, b.door.access.secret, nats.ClosedHandler(func(*nats.Conn) { b.door.bridgeLost() }))
	if err != nil {
		return err
	}

	places := make(chan struct{}, maxCalls)
	_, err = b.calls.Subscribe(callPrefix(b.server)+">", func(m *nats.Msg) {
		select {
		case places <- struct{}{}:
			b.start(func() { b.serveCall(m); <-places })
		case <-b.ctx.Done():
		}
	})
	if err != nil {
		return err
	}
	return b.calls.Flush()
}

func (b *bridge) serveCall(m *nats.Msg) {
	if m.Reply == "" || strings.HasPrefix(m.Reply, "$") { // an answer or a delivery that somebody has sent here
		return
	}
	who, err := b.identifyCaller(m)
	if err != nil {
		b.answer(m, reply{apiType + "error", errorOf(err)})
		return
	}

	ctx, cancel := context.WithTimeout(auth.NewContext(b.ctx, who), apiTimeout)
	defer cancel()
	b.answerAPI(ctx, m, strings.Split(strings.TrimPrefix(m.Subject, callPrefix(b.server)), "."))
}

// answer responds to a call.
func (b *bridge) answer(m *nats.Msg, answer any) { b.respondOn(b.calls, m, answer) }

// identifyCaller says whose connection a call came from.
func (b *bridge) identifyCaller(m *nats.Msg) (auth.Principal, error) {
	var client server.ClientInfo
	if !hasOneSender(m) || json.Unmarshal([]byte(m.Header.Get(server.ClientInfoHdr)), &client) != nil {
		return auth.Principal{}, errs.New(errs.InvalidArgument, "the request's headers are malformed, or more than 20")
	}

	a := b.door.access
	if a.everyone {
		return b.principalOf(&client), nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if known := a.clients[client.ID]; known != nil {
		return known.principal, nil
	}
	return auth.Principal{}, errs.New(errs.Forbidden, "the request does not come from a client that is connected")
}

// hasOneSender tells whether the header that names the sender is the server's. The server puts its own
// last. Malformed headers could keep a forged one, and hide the true one in a value or behind an empty line.
func hasOneSender(m *nats.Msg) bool {
	const mostUnread = 64 // less than the server's header, more than the status line and 20 line ends

	senders, unread := 0, headerBytesOf(m)
	for name, values := range m.Header {
		for _, value := range values {
			senders += strings.Count(name+value, server.ClientInfoHdr)
			unread -= len(name) + len(value) + len(":\n")
		}
	}
	return senders == 1 && unread <= mostUnread
}

// principalOf is a client as nats-server describes it, without what it has shown.
func (b *bridge) principalOf(client *server.ClientInfo) auth.Principal {
	who := auth.Principal{Name: cmp.Or(client.User, auth.Anonymous), Door: "nats"}
	if client.Host != "" {
		who.Addr = b.door.web.addressOf(client.ID, "["+client.Host+"]:0")
	}
	return who
}

// demand refuses a caller who lacks a right, and tells the audit.
func (b *bridge) demand(ctx context.Context, action auth.Action, kind, name string) error {
	return auth.Ask(ctx, b.door.deps.Auth, []auth.Demand{{Action: action, Resource: resourceOf(kind, name)}})
}

// mayRead tells whether a list shows a topic or queue to the caller.
func (b *bridge) mayRead(ctx context.Context, kind, name string) bool {
	return b.door.deps.Auth.Allow(auth.Unconfirmed(ctx), auth.FromContext(ctx), auth.Read, resourceOf(kind, name)) == nil
}

func resourceOf(kind, name string) auth.Resource {
	return auth.Resource{Service: "mq", Kind: kind, Name: name}
}

// changes are the operations by which calls change something, each behind the gate.
type changes struct {
	setTopic    func(context.Context, *api.SetTopicRequest) (*api.Topic, error)
	deleteTopic func(context.Context, *api.DeleteTopicRequest) (*api.Deleted, error)
	setQueue    func(context.Context, *api.SetQueueRequest) (*api.Queue, error)
	deleteQueue func(context.Context, *api.DeleteQueueRequest) (*api.Deleted, error)
	setGroup    func(context.Context, *api.SetGroupRequest) (*api.Group, error)
	deleteGroup func(context.Context, *api.DeleteGroupRequest) (*api.Deleted, error)
	bind        func(context.Context, *api.Binding) (*api.Binding, error)
	unbind      func(context.Context, *api.UnbindRequest) (*api.Deleted, error)
	seek        func(context.Context, *api.SeekRequest) (*api.Moved, error)
}

func newChanges(s *mq.Service, authz auth.Authorizer) changes {
	gate := operation.NewGate(authz, operation.Pages{})
	return changes{
		setTopic:    operation.Typed(gate, &api.SetTopic, api.SetTopic.Do(s.SetTopic)),
		deleteTopic: operation.Typed(gate, &api.DeleteTopic, api.DeleteTopic.Do(s.DeleteTopic)),
		setQueue:    operation.Typed(gate, &api.SetQueue, api.SetQueue.Do(s.SetQueue)),
		deleteQueue: operation.Typed(gate, &api.DeleteQueue, api.DeleteQueue.Do(s.DeleteQueue)),
		setGroup:    operation.Typed(gate, &api.SetGroup, api.SetGroup.Do(s.SetGroup)),
		deleteGroup: operation.Typed(gate, &api.DeleteGroup, api.DeleteGroup.Do(s.DeleteGroup)),
		bind:        operation.Typed(gate, &api.Bind, api.Bind.Do(s.Bind)),
		unbind:      operation.Typed(gate, &api.Unbind, api.Unbind.Do(s.Unbind)),
		seek:        operation.Typed(gate, &api.Seek, api.Seek.Do(s.Seek)),
	}
}
