package mqtt

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/mqtttable"
	"nekoq/mq/mqtt/internal/packet"
	"nekoq/services/doors"
	"nekoq/services/errs"
)

// pendingPublish is a publish that awaits its outcome, on a connection without a node behind it.
type pendingPublish struct {
	conn    *connection
	request *request
}

func newPendingPublish(t *testing.T, mode mqtttable.Mode) pendingPublish {
	s := &Service{deps: Deps{Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()}, bus: &bus{}}
	s.metrics = newMetrics(s)

	socket, _ := net.Pipe()
	t.Cleanup(func() { _ = socket.Close() })
	c := newConnection(&Listener{deps: ListenerDeps{Door: (*doors.Guard)(nil).Door(Name)}, service: s, batcher: &batcher{}, ctx: t.Context()}, socket)
	c.out.writing = true // no writer starts, so the responses stay in the buffer
	c.peer.Version = packet.V5

	p := &publish{message: messageOf(&packet.Publish{Topic: "orders/1", QoS: 1}), id: 7}
	switch mode {
	case mqtttable.Final:
		c.peer.Version = packet.V311
	case mqtttable.Patient:
		p.qos = 2
		p.isHeld = true
	case mqtttable.BestEffort:
		p.qos = 0
	}
	p.mode = p.modeFor(c.peer.Version)
	require.Equal(t, mode, p.mode)

	op := mqtttable.Op{Publish: &mqtttable.Publish{Topic: "orders", Mode: mode}}
	return pendingPublish{conn: c, request: &request{publish: p, op: op}}
}

// finish gives the publish an outcome, and lists the effects.
func (p pendingPublish) finish(t *testing.T, outcome mqtttable.Outcome) string {
	c := p.conn
	var effects []string
	if !c.finishPublish(p.request, outcome) {
		effects = append(effects, "repeat")
	}

	if response := c.out.next.bytes; response != nil {
		h, err := packet.ReadHeader(bytes.NewReader(*response))
		require.NoError(t, err)
		require.Equal(t, packet.TypePubAck, h.Type)
		_, code, err := packet.DecodeAck(c.peer.Version, (*response)[h.Size()-h.Length:])
		require.NoError(t, err)
		effects = append(effects, fmt.Sprintf("ack %02x", code))
	}
	if len(c.requests.queue) > 0 {
		require.Equal(t, p.request.publish.id, c.requests.queue[0].op.Release)
		effects = append(effects, "release")
	}
	if cause := context.Cause(c.ctx); cause != nil {
		effects = append(effects, fmt.Sprintf("close %02x", reasonOf(cause).Code))
	}
	for reason, loggedAt := range c.listener.service.metrics.lastLog {
		if loggedAt.Load() != 0 {
			effects = append(effects, reason)
		}
	}
	return strings.Join(effects, ", ")
}

func TestEveryOutcomeOfAPublish(t *testing.T) {
	denyWith := func(cause error) func(pendingPublish) {
		return func(p pendingPublish) { p.request.withdraw(mqtttable.Denied, cause) }
	}

	modes := [...]mqtttable.Mode{mqtttable.Strict, mqtttable.Final, mqtttable.Patient, mqtttable.BestEffort}
	type byMode [len(modes)]string
	for name, c := range map[string]struct {
		before  func(pendingPublish)
		outcome mqtttable.Outcome
		want    byMode
	}{
		"published": {
			outcome: mqtttable.OK,
			want:    byMode{"ack 00", "ack 00", "release", ""},
		},
		"duplicate": {
			outcome: mqtttable.Existed,
			want:    byMode{"ack 00", "ack 00", "release", ""},
		},
		"published without its topic": {
			outcome: mqtttable.Unstored,
			want:    byMode{"ack 00, rejected", "ack 00, rejected", "release, rejected", "rejected"},
		},
		"session taken over": {
			outcome: mqtttable.Stale,
			want:    byMode{"close 8e", "close 8e", "close 8e", "close 8e"},
		},
		"later": {
			outcome: mqtttable.Later,
			want:    byMode{"repeat", "repeat", "repeat", "repeat"},
		},
		"queue full": {
			outcome: mqtttable.Full,
			want:    byMode{"ack 97", "repeat", "repeat", "rejected"},
		},
		"queue full after the connection has ended": {
			before:  func(p pendingPublish) { close(p.conn.done) },
			outcome: mqtttable.Full,
			want:    byMode{"ack 97", "", "", "rejected"},
		},
		"disk full": {
			outcome: mqtttable.DiskFull,
			want:    byMode{"ack 97", "repeat", "repeat", "rejected"},
		},
		"rejected": {
			outcome: mqtttable.Rejected,
			want:    byMode{"ack 83", "repeat", "release, rejected", "rejected"},
		},
		"rejected after the last repeat": {
			before:  func(p pendingPublish) { p.conn.requests.repeats = repeatsBeforeClose },
			outcome: mqtttable.Rejected,
			want:    byMode{"ack 83", "close 83, rejected", "release, rejected", "rejected"},
		},
		"forbidden": {
			before: denyWith(errs.New(errs.Forbidden, "no permission")),
			want:   byMode{"ack 87", "ack 00, forbidden", "release, forbidden", "forbidden"},
		},
		"invalid topic": {
			before: denyWith(packet.InvalidTopic.Errorf("only for subscriptions")),
			want:   byMode{"ack 90", "ack 00, rejected", "release, rejected", "rejected"},
		},
		"login ended": {
			before: denyWith(errs.New(errs.Unauthenticated, "the token has expired")),
			want:   byMode{"close 87", "close 87", "close 87", "close 87"},
		},
		"behind a failed request": {
			before: denyWith(errBehindFailure),
			want:   byMode{"close 88", "close 88", "close 88", "close 88"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var got byMode
			for i, mode := range modes {
				p := newPendingPublish(t, mode)
				if c.before != nil {
					c.before(p)
				}
				got[i] = p.finish(t, c.outcome)
			}
			require.Equal(t, c.want, got)
		})
	}
}
