package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// A message does not say who sent it, unless it crosses from one account into another. So each node
// imports the JetStream API of the domain mq from its system account, and answers its own clients there.
// Their calls are then judged and audited as those of any other door.

// importedCalls are all subjects of that API but pulls, which the leader serves.
var importedCalls = []string{
	"INFO", "STREAM.>", "DIRECT.>", "CONSUMER.NAMES.>", "CONSUMER.LIST.>", "CONSUMER.INFO.>", "CONSUMER.CREATE.>", "CONSUMER.DURABLE.>",
	"CONSUMER.DELETE.>", "CONSUMER.PAUSE.>", "CONSUMER.UNPIN.>", "CONSUMER.RESET.>", "CONSUMER.LEADER.>", rejectedCall,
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
	b.calls, err = connectSystem(b.server, b.door.access.secret, nats.ErrorHandler(b.onAsyncError), nats.ClosedHandler(func(*nats.Conn) { b.door.bridgeLost() }))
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
	if _, err := b.calls.Subscribe(conflictSubject, b.serveConflict); err != nil {
		return err
	}
	if _, err := b.calls.Subscribe(waitingSubject, b.serveWaiting); err != nil {
		return err
	}
	if _, err := b.calls.Subscribe(pauseSubject, func(m *nats.Msg) { b.door.throttle.pause(string(m.Data), pauseTime) }); err != nil {
		return err
	}
	if _, err := b.calls.Subscribe(fullSubject, func(m *nats.Msg) { b.door.space.noteFull(string(m.Data)) }); err != nil {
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
		b.answer(m, &nats.Msg{Data: jsapi.Failure(err)})
		return
	}

	ctx, cancel := context.WithTimeout(auth.NewContext(b.ctx, who), apiTimeout)
	defer cancel()
	call := strings.TrimPrefix(m.Subject, callPrefix(b.server))
	if stream, isDirect := strings.CutPrefix(call, "DIRECT.GET."); isDirect {
		headers, data := b.api.DirectGet(ctx, stream, m.Data)
		b.answer(m, natsMessage("", &api.NewMessage{Headers: headers, Content: api.Content{Data: data}}))
	} else if call == rejectedCall {
		b.answer(m, &nats.Msg{Data: jsapi.Failure(errs.New(errs.Forbidden, "%s", m.Data))})
	} else {
		b.answer(m, &nats.Msg{Data: b.api.Call(ctx, call, m.Data)})
	}
}

const apiTimeout = 10 * time.Second

// answer responds to a call.
func (b *bridge) answer(m, response *nats.Msg) {
	response.Subject = m.Reply
	err := b.calls.PublishMsg(response)
	if errors.Is(err, nats.ErrMaxPayload) {
		err = b.calls.Publish(m.Reply, jsapi.Failure(errs.New(errs.TooLarge, "the response exceeds the NATS message limit of %d bytes; use the REST API", b.calls.MaxPayload())))
	}
	if err != nil && b.ctx.Err() == nil {
		b.door.log.Warn("nats: failed to send a response", "subject", m.Subject, "error", err)
	}
}

// identifyCaller says whose connection a call came from.
func (b *bridge) identifyCaller(m *nats.Msg) (auth.Principal, error) {
	var client server.ClientInfo
	if !hasOneSender(m) || json.Unmarshal([]byte(m.Header.Get(server.ClientInfoHdr)), &client) != nil {
		return auth.Principal{}, errs.New(errs.InvalidArgument, "the request has malformed headers, or more than 20")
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
	return auth.Principal{}, errs.New(errs.Forbidden, "the request does not come from a connected client")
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

func resourceOf(kind, name string) auth.Resource {
	return auth.Resource{Service: "mq", Kind: kind, Name: name}
}

func (b *bridge) newAPI() *jsapi.API {
	return jsapi.New(jsapi.Deps{
		Service: b.service, Auth: b.door.deps.Auth, Waiting: b.countWaiting, EncodeHeaders: encodeHeaders,
		Nodes: func() int {
			if b.door.deps.Cluster == nil {
				return 1
			}
			return len(b.door.deps.Cluster.Members())
		},
		Changed: func(ctx context.Context, stream string) {
			b.awaitTopic(ctx, stream)
			b.door.rejudgeCaller(ctx)
		},
	})
}
