package embedded

import (
	"cmp"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/protocol"
	"nekoq/services/auth"
)

// LocalClient is a NATS client of this node, to whose inboxes the bridge can write. A nil LocalClient
// stands for an unknown sender, and has no inboxes.
type LocalClient struct {
	natsserver.Client
	ID               uint64 // the server's, for the connection
	addr             string
	Principal        auth.Principal
	verbose, headers bool // options of CONNECT

	inboxMu  sync.Mutex
	sids     map[string]string // subscription IDs by protocol.InboxKey; nil if subscriptions are not followed
	keyOfSID map[string]string
}

// NewLocalClient returns the client that has logged in on conn. addr is its real address.
func NewLocalClient(conn server.ClientAuthentication, addr string, principal auth.Principal) *LocalClient {
	options := conn.GetOpts()
	c := &LocalClient{
		Client:    natsserver.ClientOf(conn),
		ID:        conn.GetID(),
		addr:      addr,
		Principal: principal,
		verbose:   options.Verbose,
		headers:   options.Headers,
	}
	if c.headers { // otherwise the server must remove them from deliveries
		c.sids = map[string]string{}
		c.keyOfSID = map[string]string{}
	}
	return c
}

// SupportsHeaders reports whether the client has enabled headers.
func (c *LocalClient) SupportsHeaders() bool { return c.headers }

// Address returns the client's real address, or "" for an unknown sender.
func (c *LocalClient) Address() string {
	if c == nil {
		return ""
	}
	return c.addr
}

// Confirm does for a message that bypasses the server what the server does on receiving one.
func (c *LocalClient) Confirm() {
	c.CountInbound()
	if c.verbose {
		c.Write([]byte("+OK\r\n"), 0)
	}
}

// Subscribe records a subscription if it is for an inbox.
func (c *LocalClient) Subscribe(subject, sid string) {
	c.inboxMu.Lock()
	defer c.inboxMu.Unlock()
	if c.sids != nil && c.keyOfSID[sid] == "" && protocol.IsInbox(subject) && server.IsValidSubject(subject) {
		c.sids[protocol.InboxKey(subject)], c.keyOfSID[sid] = sid, protocol.InboxKey(subject)
	}
}

// Unsubscribe leaves a subscription to the server, which ends it now or counts its remaining messages.
func (c *LocalClient) Unsubscribe(sid string) {
	c.inboxMu.Lock()
	defer c.inboxMu.Unlock()
	delete(c.sids, c.keyOfSID[sid])
	delete(c.keyOfSID, sid)
}

// ForgetInboxes leaves all subscriptions to the server.
func (c *LocalClient) ForgetInboxes() {
	c.inboxMu.Lock()
	defer c.inboxMu.Unlock()
	c.sids = nil
	c.keyOfSID = nil
}

// sidOf returns the ID of the subscription that receives an inbox, or "". The caller holds inboxMu.
func (c *LocalClient) sidOf(inbox string) string {
	if c.IsClosed() {
		return "" // the client may have reconnected with the same inbox
	}
	return cmp.Or(c.sids[inbox], c.sids[inbox[:strings.LastIndexByte(inbox, '.')+1]])
}

// Subscribes reports whether Send can write to an inbox.
func (c *LocalClient) Subscribes(inbox string) bool {
	if c == nil {
		return false
	}

	c.inboxMu.Lock()
	defer c.inboxMu.Unlock()
	return c.sidOf(inbox) != ""
}

// UseOwnInbox tells a client how to get a message that exceeds max_payload, which only Send can deliver.
const UseOwnInbox = "enable headers and reply to an _INBOX subject of the same connection, without a queue group or auto-unsubscribe"

// Send writes messages to an inbox of the client. It returns false if the server must deliver them.
func (c *LocalClient) Send(inbox string, deliveries ...natsserver.Delivery) bool {
	if c == nil {
		return false
	}

	// The lock keeps deliveries from following the PONG with which a client confirms its UNSUB.
	c.inboxMu.Lock()
	defer c.inboxMu.Unlock()
	sid := c.sidOf(inbox)
	if sid == "" {
		return false
	}

	buffer := outputBuffers.Get().(*[]byte)
	defer outputBuffers.Put(buffer)
	*buffer = (*buffer)[:0]
	for i := range deliveries {
		*buffer = appendDelivery(*buffer, &deliveries[i], inbox, sid)
	}
	c.Write(*buffer, len(deliveries))
	return true
}

var outputBuffers = sync.Pool{New: func() any { return new([]byte) }}

// appendDelivery appends a delivery as an MSG or HMSG operation of the client protocol.
func appendDelivery(b []byte, d *natsserver.Delivery, inbox, sid string) []byte {
	if d.Headers != nil {
		b = append(b, 'H')
	}
	for _, field := range [...]string{"MSG", cmp.Or(d.Subject, inbox), sid, d.Ack} {
		if field != "" {
			b = append(append(b, field...), ' ')
		}
	}
	if d.Headers != nil {
		b = append(strconv.AppendInt(b, int64(len(d.Headers)), 10), ' ')
	}
	b = append(strconv.AppendInt(b, int64(len(d.Headers)+len(d.Data)), 10), "\r\n"...)

	return append(append(append(b, d.Headers...), d.Data...), "\r\n"...)
}
