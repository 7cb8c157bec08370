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

	"nekoq/internal/natsserver"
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

// isGet reports whether a subject is a call that returns a stored message. The listener hands these to the
// bridge, because their responses can exceed max_payload, and the server would not pass them on.
func isGet(subject string) bool {
	return strings.HasPrefix(subject, apiPrefix+"STREAM.MSG.GET.") || strings.HasPrefix(subject, apiPrefix+"DIRECT.GET.")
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

	return subscribeAll(b.systemConn, map[string]nats.MsgHandler{
		callPrefix(b.server) + ">": func(m *nats.Msg) { b.startCall(inbound{Msg: m}) },
		b.ownConflictSubject():     b.serveConflict,
		waitingSubject:             b.serveWaiting,
		pauseSubject:               func(m *nats.Msg) { b.throttle.pause(string(m.Data), pauseTime) },
		fullSubject:                func(m *nats.Msg) { b.space.recordFull(string(m.Data)) },
		replicas.HoldSubject:       b.holds.Serve,
		replicas.SnapshotSubject:   func(m *nats.Msg) { replicas.ServeSnapshot(b.server, m) },
		streamInboxSubject:         b.serveStreamInboxes,
		replicas.ConsumersSubject:  func(m *nats.Msg) { replicas.ServeConsumers(b.server, m) },
	})
}

// askNodes returns the responses of all nodes to a request in the system account, and after a timeout
// those that have arrived. It asks nobody if this node is the only one.
func (b *bridge) askNodes(subject string, request []byte, timeout time.Duration) (responses [][]byte, _ error) {
	if b.server.SystemAccount().Interest(subject) <= 1 {
		return nil, nil
	}
	return b.ask(subject, request, timeout)
}

func (b *bridge) ask(subject string, request []byte, timeout time.Duration) (responses [][]byte, _ error) {
	nodes := b.server.SystemAccount().Interest(subject)
	if nodes == 0 {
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

// startCall serves a call in the background. It blocks while maxConcurrentCalls are being served.
func (b *bridge) startCall(m inbound) {
	select {
	case b.calls <- struct{}{}:
		b.start(func() { b.serveCall(m); <-b.calls })
	case <-b.ctx.Done():
	}
}

func (b *bridge) serveCall(m inbound) {
	if m.Reply == "" || strings.HasPrefix(m.Reply, "$") { // a response or delivery that a client directed here
		return
	}
	call := strings.TrimPrefix(strings.TrimPrefix(m.Subject, apiPrefix), callPrefix(b.server))
	principal, err := b.identifyCaller(m)
	if err != nil {
		b.respondToCall(m, call, jsapi.Failure(call, err))
		return
	}
	if call == rejectedCall {
		b.respondToCall(m, call, natsserver.Delivery{Data: m.Data})
		return
	}

	ctx, cancel := context.WithTimeout(auth.NewContext(b.ctx, principal), apiTimeout)
	defer cancel()
	b.respondToCall(m, call, b.api.Call(ctx, call, m.Data))
}

const apiTimeout = 10 * time.Second

// respondToCall sends the response to an API call, or an error if it must pass the server and is too large for that.
func (b *bridge) respondToCall(m inbound, call string, response natsserver.Delivery) {
	if m.from.send(m.Reply, response) {
		return
	}

	conn := b.systemConn
	if m.from != nil { // the reply subject is in the clients' account
		conn = b.conn
	}
	publish := func(d natsserver.Delivery) error {
		header, _ := nats.DecodeHeadersMsg(d.Headers) // nil if there are none
		return conn.PublishMsg(&nats.Msg{Subject: m.Reply, Header: header, Data: d.Data})
	}
	err := publish(response)
	if errors.Is(err, nats.ErrMaxPayload) {
		err = publish(jsapi.Failure(call, errs.New(errs.TooLarge,
			"the response exceeds the max_payload of %d bytes; to get such a message, %s", b.maxPayload, useOwnInbox)))
	}
	if err != nil && b.ctx.Err() == nil {
		b.log.Warn("nats: failed to send a response", "subject", m.Subject, "error", err)
	}
}

// identifyCaller returns the principal of the connection that sent an API call.
func (b *bridge) identifyCaller(m inbound) (auth.Principal, error) {
	if m.from != nil {
		return m.from.principal, nil
	}

	var client server.ClientInfo
	if !hasAuthenticClientInfo(m.Msg) || json.Unmarshal([]byte(m.Header.Get(server.ClientInfoHdr)), &client) != nil {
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
			return len(voters{b.cluster}.Members())
		},
		Changed: func(ctx context.Context, stream string) {
			b.awaitTopic(ctx, stream)
			b.access.reauthorizeCaller(ctx)
		},
	})
}
