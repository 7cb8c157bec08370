package bridge

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/mq/internal/heldacks"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// A NATS message identifies its sender only if it crosses from one account into another. Each node
// therefore imports the JetStream API of the domain mq from its system account, and serves its own
// clients there. Their calls can then be authorized and audited as on any other listener.

// importedCalls lists all subjects of that API except pull requests (pulls.go).
var importedCalls = []string{
	"INFO", "STREAM.>", "DIRECT.>", "CONSUMER.NAMES.>", "CONSUMER.LIST.>", "CONSUMER.INFO.>", "CONSUMER.CREATE.>", "CONSUMER.DURABLE.>",
	"CONSUMER.DELETE.>", "CONSUMER.PAUSE.>", "CONSUMER.UNPIN.>", "CONSUMER.RESET.>", "CONSUMER.LEADER.>", protocol.RejectedCall,
}

// isGet reports whether a subject is a call that returns a stored message. The listener hands these to the
// bridge, because their responses can exceed max_payload, and the server would not pass them on.
func isGet(subject string) bool {
	return strings.HasPrefix(subject, protocol.APIPrefix+"STREAM.MSG.GET.") || strings.HasPrefix(subject, protocol.APIPrefix+"DIRECT.GET.")
}

// callPrefix returns the prefix that replaces protocol.APIPrefix in the system account. No other server subscribes to it.
func callPrefix(srv *server.Server) string { return "$NEKOQ." + srv.ID() + "." }

// ImportCalls routes the API calls of a server's clients into its system account. Call it once for each server.
func ImportCalls(srv *server.Server) error {
	clients := srv.GlobalAccount()
	system := srv.SystemAccount()
	prefix := callPrefix(srv)
	if err := system.AddServiceExport(prefix+">", nil); err != nil {
		return err
	}

	for _, call := range importedCalls {
		if err := clients.AddServiceImport(system, protocol.APIPrefix+call, prefix+call); err != nil {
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

// callServer serves the API calls of this node's clients in the domain mq, and audits those outside it (audit.go).
type callServer struct {
	ctx        context.Context
	maxPayload int
	link       *link
	tasks      *taskGroup
	heldAcks   *heldacks.Set
	api        *jsapi.API
	access     Access
	auth       auth.Authorizer
	holds      *replicas.Holds
	forgetLost func(stream string)
	addressOf  func(id uint64, fallback string) string
	log        *slog.Logger

	slots chan struct{} // has a value for each call that is being served
}

// startCall serves a call in the background. It blocks while maxConcurrentCalls are being served.
func (s *callServer) startCall(m inbound) {
	select {
	case s.slots <- struct{}{}:
		s.tasks.start(func() {
			s.serveCall(m)
			<-s.slots
		})
	case <-s.ctx.Done():
	}
}

func (s *callServer) serveCall(m inbound) {
	if m.Reply == "" || strings.HasPrefix(m.Reply, "$") { // a response or delivery that a client directed here
		return
	}
	call := strings.TrimPrefix(strings.TrimPrefix(m.Subject, protocol.APIPrefix), callPrefix(s.link.Server))
	principal, err := s.identifyCaller(m)
	if err != nil {
		s.respondToCall(m, call, jsapi.Failure(call, err))
		return
	}
	if call == protocol.RejectedCall {
		s.respondToCall(m, call, natsserver.Delivery{Data: m.Data})
		return
	}

	s.heldAcks.FlushAll() // a client that asks for a consumer's figures expects them to include its acknowledgements

	ctx, cancel := context.WithTimeout(auth.NewContext(s.ctx, principal), apiTimeout)
	defer cancel()
	s.respondToCall(m, call, s.api.Call(ctx, call, m.Data))
}

const apiTimeout = 10 * time.Second

// respondToCall sends the response to an API call, or an error if it must pass the server and is too large for that.
func (s *callServer) respondToCall(m inbound, call string, response natsserver.Delivery) {
	if m.from.Send(m.Reply, response) {
		return
	}

	conn := s.link.SystemConn
	if m.from != nil { // the reply subject is in the clients' account
		conn = s.link.Conn
	}
	publish := func(d natsserver.Delivery) error {
		header, _ := nats.DecodeHeadersMsg(d.Headers) // nil if there are none
		return conn.PublishMsg(&nats.Msg{Subject: m.Reply, Header: header, Data: d.Data})
	}
	err := publish(response)
	if errors.Is(err, nats.ErrMaxPayload) {
		err = publish(jsapi.Failure(call, errs.New(errs.TooLarge,
			"the response exceeds the max_payload of %d bytes; to get such a message, %s", s.maxPayload, embedded.UseOwnInbox)))
	}
	if err != nil && s.ctx.Err() == nil {
		s.log.Warn("nats: failed to send a response", "subject", m.Subject, "error", err)
	}
}

// identifyCaller returns the principal of the connection that sent an API call.
func (s *callServer) identifyCaller(m inbound) (auth.Principal, error) {
	if m.from != nil {
		return m.from.Principal, nil
	}

	var client server.ClientInfo
	if !hasAuthenticClientInfo(m.Msg) || json.Unmarshal([]byte(m.Header.Get(server.ClientInfoHdr)), &client) != nil {
		return auth.Principal{}, errs.New(errs.InvalidArgument, "the request has malformed headers, or more than 20")
	}

	if s.access.AllowsAll() {
		return s.principalOf(&client), nil
	}
	if principal, found := s.access.PrincipalOf(client.ID); found {
		return principal, nil
	}
	return auth.Principal{}, errs.New(errs.Forbidden, "the request does not come from a connected client")
}

// hasAuthenticClientInfo reports whether the header that identifies the sender was written by the server,
// which appends it last. With malformed headers, a client could preserve a forged header and hide the
// real one inside a value or after an empty line.
func hasAuthenticClientInfo(m *nats.Msg) bool {
	const maxUnparsedBytes = 64 // less than the server's header, more than the status line and 20 line ends

	senders := 0
	unparsed := headerBytesOf(m)
	for name, values := range m.Header {
		for _, value := range values {
			senders += strings.Count(name+value, server.ClientInfoHdr)
			unparsed -= len(name) + len(value) + len(":\n")
		}
	}
	return senders == 1 && unparsed <= maxUnparsedBytes
}

// PrincipalOf converts nats-server's description of a client into a principal without a credential.
func (s *callServer) principalOf(client *server.ClientInfo) auth.Principal {
	principal := auth.Principal{Name: cmp.Or(client.User, auth.Anonymous), Door: "nats"}
	if client.Host != "" {
		principal.Addr = s.addressOf(client.ID, "["+client.Host+"]:0")
	}
	return principal
}
