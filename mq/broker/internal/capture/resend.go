package capture

import (
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/embedded"
)

// A second publish on a subject would reach its subscribers a second time. So a resend goes to all nodes in the
// system account, and the one that leads the stream passes it on.

const resendPrefix = "$NEKOQ.RESEND."

// ResendSubjects is where each node receives resends, in the system account. The rest of the subject is that of the message.
const ResendSubjects = resendPrefix + ">"

// Resend sends a message to the stream that captures its subject, and to nobody else. If the stream has a leader,
// that responds to m.Reply in the clients' account. current may be nil.
func Resend(current *embedded.Instance, m *nats.Msg) error {
	if current == nil || current.SystemConn == nil {
		return embedded.ErrNotStarted
	}
	return current.SystemConn.PublishMsg(&nats.Msg{Subject: resendPrefix + m.Subject, Reply: m.Reply, Header: m.Header, Data: m.Data})
}

// ServeResend handles a message on ResendSubjects.
func ServeResend(srv *server.Server, m *nats.Msg) {
	subject := strings.TrimPrefix(m.Subject, resendPrefix)
	natsserver.PublishToStream(srv, subject, m.Reply, encodeHeader(m.Header), m.Data)
}

func encodeHeader(header nats.Header) []byte {
	block := []byte("NATS/1.0\r\n")
	for _, name := range slices.Sorted(maps.Keys(header)) {
		for _, value := range header[name] {
			block = append(block, name+": "+value+"\r\n"...)
		}
	}
	return append(block, "\r\n"...)
}
