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
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// A NATS message identifies its sender only if it crosses from one account into another. Each node
// therefore imports the JetStream API of the domain mq from its system account, and serves its own
// clients there. Their calls can then be authorized and audited as on any other listener.

// importedCalls lists all subjects of that API except pull requests (pulls.go).
var importedCalls = []string{
	"INFO", "STREAM.>", "DIRECT.>", "CONSUMER.NAMES.>", "CONSUMER.LIST.>", "CONSUMER.INFO.>", "CONSUMER.CREATE.>", "CONSUMER.DURABLE.>",
	"CONSUMER.DELETE.>", "CONSUMER.PAUSE.>", "CONSUMER.UNPIN.>", "CONSUMER.RESET.>", "CONSUMER.LEADER.>", rejectedCall,
}

// callPrefix returns the prefix that replaces apiPrefix in the system account. No other server subscribes to it.
func callPrefix(srv *server.Server) string { return "$NEKOQ." + srv.ID() + "." }

// importCalls routes the API calls of a server's clients into its system account. Call it once for each server.
func importCalls(srv *server.Server) error {
	clients, system, prefix := srv.GlobalAccount(), srv.SystemAccount(), callPrefix(srv)
	if err := system.AddServiceExport(prefix+">", nil); err != nil {
		return err
	}

	for _, call := range importedCalls {
		if err := clients.AddServiceImport(system, apiPrefix+call, prefix+call); err != nil {
			return err
		}
		if err := clients.SetServiceImportSharing(system, prefix+call, true); err != nil {
			return err
		}
	}
	return nil
}

// maxConcurrentCalls limits the API calls that a node serves at a time. Further calls wait in the subscription.
const maxConcurrentCalls = 256

// serveCalls connects to the system account, and subscribes to the imported API calls and to the subjects
// on which nodes coordinate.
func (b *bridge) serveCalls() (err error) {
	b.systemConn, err = connectInProcess(b.server, nats.UserInfo(systemUser, b.access.secret), nats.ErrorHandler(b.onAsyncError),
		nats.ClosedHandler(func(*nats.Conn) { b.onDisconnect() }))
	if err != nil {
		return err
	}

	slots := make(chan struct{}, maxConcurrentCalls)
	startCall := func(m *nats.Msg) {
		select {
		case slots <- struct{}{}:
			b.start(func() { b.serveCall(m); <-slots })
		case <-b.ctx.Done():
		}
	}

	for subject, handler := range map[string]nats.MsgHandler{
		callPrefix(b.server) + ">": startCall,
		conflictSubject:            b.serveConflict,
		waitingSubject:             b.serveWaiting,
		pauseSubject:               func(m *nats.Msg) { b.throttle.pause(string(m.Data), pauseTime) },
		fullSubject:                func(m *nats.Msg) { b.space.recordFull(string(m.Data)) },
		replicas.HoldSubject:       b.holds.Serve,
	} {
		if _, err := b.systemConn.Subscribe(subject, handler); err != nil {
			return err
		}
	}
	return b.systemConn.Flush()
}

// askNodes returns the responses of all nodes to a request in the system account, and after a timeout
// those that have arrived. It asks nobody if this node is the only one.
func (b *bridge) askNodes(subject string, request []byte, timeout time.Duration) (responses [][]byte, _ error) {
	nodes := b.server.SystemAccount().Interest(subject)
	if nodes <= 1 {
		return nil, nil
	}

	inbox, err := b.systemConn.SubscribeSync(b.systemConn.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = inbox.Unsubscribe() }() // fails only if the connection is closed
	if err := b.systemConn.PublishRequest(subject, inbox.Subject, request); err != nil {
		return nil, err
	}

	for range nodes {
		response, err := inbox.NextMsg(timeout)
		if err != nil {
			return responses, err
		}
		responses = append(responses, response.Data)
	}
	return responses, nil
}

func (b *bridge) serveCall(m *nats.Msg) {
	if m.Reply == "" || strings.HasPrefix(m.Reply, "$") { // a response or delivery that a client directed here
		return
	}
	principal, err := b.identifyCaller(m)
	if err != nil {
		b.respondToCall(m, &nats.Msg{Data: jsapi.Failure(err)})
		return
	}

	ctx, cancel := context.WithTimeout(auth.NewContext(b.ctx, principal), apiTimeout)
	defer cancel()
	call := strings.TrimPrefix(m.Subject, callPrefix(b.server))
	if stream, isDirect := strings.CutPrefix(call, "DIRECT.GET."); isDirect {
		headers, data := b.api.DirectGet(ctx, stream, m.Data)
		b.respondToCall(m, natsMessage("", &api.NewMessage{Headers: headers, Content: api.Content{Data: data}}))
	} else if call == rejectedCall {
		b.respondToCall(m, &nats.Msg{Data: jsapi.Failure(errs.New(errs.Forbidden, "%s", m.Data))})
	} else {
		b.respondToCall(m, &nats.Msg{Data: b.api.Call(ctx, call, m.Data)})
	}
}

const apiTimeout = 10 * time.Second

// respondToCall sends the response to an API call, or an error if the response is too large for NATS.
func (b *bridge) respondToCall(m, response *nats.Msg) {
	response.Subject = m.Reply
	err := b.systemConn.PublishMsg(response)
	if errors.Is(err, nats.ErrMaxPayload) {
		err = b.systemConn.Publish(m.Reply,
			jsapi.Failure(errs.New(errs.TooLarge, "the response exceeds the NATS message limit of %d bytes; use the REST API",
				b.systemConn.MaxPayload())))
	}
	if err != nil && b.ctx.Err() == nil {
		b.log.Warn("nats: failed to send a response", "subject", m.Subject, "error", err)
	}
}

// identifyCaller returns the principal of the connection that sent an API call.
func (b *bridge) identifyCaller(m *nats.Msg) (auth.Principal, error) {
	var client server.ClientInfo
	if !hasAuthenticClientInfo(m) || json.Unmarshal([]byte(m.Header.Get(server.ClientInfoHdr)), &client) != nil {
		return auth.Principal{}, errs.New(errs.InvalidArgument, "the request has malformed headers, or more than 20")
	}

	a := b.access
	if a.allowAll {
		return b.principalOf(&client), nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if state := a.clients[client.ID]; state != nil {
		return state.principal, nil
	}
	return auth.Principal{}, errs.New(errs.Forbidden, "the request does not come from a connected client")
}

// hasAuthenticClientInfo reports whether the header that identifies the sender was written by the server,
// which appends it last. With malformed headers, a client could preserve a forged header and hide the
// real one inside a value or after an empty line.
func hasAuthenticClientInfo(m *nats.Msg) bool {
	const maxUnparsedBytes = 64 // less than the server's header, more than the status line and 20 line ends

	senders, unparsed := 0, headerBytesOf(m)
	for name, values := range m.Header {
		for _, value := range values {
			senders += strings.Count(name+value, server.ClientInfoHdr)
			unparsed -= len(name) + len(value) + len(":\n")
		}
	}
	return senders == 1 && unparsed <= maxUnparsedBytes
}

// principalOf converts nats-server's description of a client into a principal without a credential.
func (b *bridge) principalOf(client *server.ClientInfo) auth.Principal {
	principal := auth.Principal{Name: cmp.Or(client.User, auth.Anonymous), Door: "nats"}
	if client.Host != "" {
		principal.Addr = b.web.addressOf(client.ID, "["+client.Host+"]:0")
	}
	return principal
}

func resourceOf(kind, name string) auth.Resource {
	return auth.Resource{Service: "mq", Kind: kind, Name: name}
}

func (b *bridge) newAPI() *jsapi.API {
	return jsapi.New(jsapi.Deps{
		Service: b.service, Auth: b.auth, Waiting: b.countWaiting, EncodeHeaders: encodeHeaders,
		Nodes: func() int {
			if b.cluster == nil {
				return 1
			}
			return len(b.cluster.Members())
		},
		Changed: func(ctx context.Context, stream string) {
			b.awaitTopic(ctx, stream)
			b.access.reauthorizeCaller(ctx)
		},
	})
}
