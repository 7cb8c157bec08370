package broker

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/jsapi"
	"nekoq/services/errs"
)

// outside is the connection to a NATS cluster elsewhere, which keeps the event logs if
// mq.nats.url names one.
type outside struct {
	conn *nats.Conn
	js   jetstream.JetStream
	at   string // without passwords
}

// dialOutside begins to connect. It goes on until the cluster answers, and begins again when the
// connection breaks.
func (d *Door) dialOutside() (*outside, error) {
	if d.cfg.URL == "" {
		return nil, nil
	}
	o := &outside{at: withoutPasswords(d.cfg.URL)}
	options := []nats.Option{
		nats.Name("nekoq " + d.deps.NodeID), nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.Timeout(streamTimeout),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if d.ctx.Err() == nil {
				d.log.Warn("nats: cannot reach the external cluster that stores the event logs; will retry", "mq.nats.url", o.at, "error", err)
			}
		}),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			d.log.Warn("nats: error from the external cluster that stores the event logs", "mq.nats.url", o.at, "error", err)
		}),
	}
	if d.cfg.Credentials != "" {
		options = append(options, nats.UserCredentials(d.cfg.Credentials))
	}

	var err error
	if o.conn, err = nats.Connect(d.cfg.URL, options...); err != nil {
		return nil, errs.New(errs.Unavailable, "mq.nats.url = %q cannot be used: %v", o.at, err).With(errs.Detail{Field: "mq.nats.url", Value: o.at}).Wrap(err)
	}
	if o.js, err = newStreams(o.conn); err != nil {
		o.conn.Close()
		return nil, err
	}
	return o, nil
}

func (o *outside) close() {
	if o != nil {
		o.conn.Close()
	}
}

// streams gives the client of the cluster, or why there is no connection.
func (o *outside) streams() (jetstream.JetStream, error) {
	if o.conn.IsConnected() {
		return o.js, nil
	}
	return nil, errs.New(errs.Unavailable, "this node cannot reach the external NATS cluster that stores the event logs (mq.nats.url = %q): %v", o.at, o.conn.LastError())
}

// followOutside looks after the event logs whenever the cluster is reached.
func (d *Door) followOutside() {
	connected := d.external.conn.StatusChanged(nats.CONNECTED)
	for open := true; open; {
		if d.external.conn.IsConnected() {
			d.log.Info("nats: connected to the external cluster that stores the event logs", "mq.nats.url", d.external.at)
			d.makeLogs()
		}
		select {
		case _, open = <-connected:
		case <-d.ctx.Done():
			return
		}
	}
}

// makeLogs makes the streams of event logs that the cluster does not have yet: they are older than
// the setting, or were made while it could not be reached.
func (d *Door) makeLogs() {
	for _, name := range d.deps.Service.Names().Topics {
		if !d.deps.Service.IsLog(name) {
			continue
		}
		ctx, cancel := context.WithTimeout(d.ctx, streamTimeout)
		_, err := d.external.js.Stream(ctx, name)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			var topic *api.Topic
			if topic, err = d.deps.Service.GetTopic(ctx, &api.GetTopicRequest{Topic: name, Stale: true}); err == nil {
				err = d.SetLog(ctx, topic)
			}
		}
		cancel()
		if err != nil && d.ctx.Err() == nil {
			d.log.Warn("nats: an event log has no stream yet; set its topic again", "topic", name, "error", err)
		}
	}
}

// passOn hands the cluster what clients of this door publish to an event log, and them its
// answers.
func (b *bridge) passOn(all []*nats.Msg) {
	js, err := b.broker.external.streams()
	acks := make([]jetstream.PubAckFuture, len(all))
	for i, m := range all {
		if err == nil {
			acks[i], err = js.PublishMsgAsync(&nats.Msg{Subject: m.Subject, Header: relayedHeader(m.Header), Data: m.Data})
		}
	}

	end := time.After(streamTimeout)
	for i, m := range all {
		answer, failure := pubAck{}, err
		if acks[i] != nil {
			select {
			case ack := <-acks[i].Ok():
				answer, failure = pubAck{Stream: ack.Stream, Sequence: ack.Sequence, Duplicate: ack.Duplicate, Domain: ack.Domain}, nil
			case failure = <-acks[i].Err():
			case <-end:
				failure = errs.New(errs.OutcomeUnknown, "the external NATS cluster that stores the event logs did not respond in time")
			case <-b.ctx.Done():
				return
			}
		}
		if failure != nil {
			answer.Error = jsapi.ErrorOf(streamError(failure))
			b.broker.log.Warn("nats: failed to forward a message to an event log", "subject", m.Subject, "error", failure)
		}
		if m.Reply != "" {
			b.respond(m, answer)
		}
	}
}

func withoutPasswords(urls string) string {
	all := strings.Split(urls, ",")
	for i, at := range all {
		if parsed, err := url.Parse(strings.TrimSpace(at)); err == nil {
			all[i] = parsed.Redacted()
		}
	}
	return strings.Join(all, ",")
}

func isURLs(urls string) bool {
	for at := range strings.SplitSeq(urls, ",") {
		parsed, err := url.Parse(strings.TrimSpace(at))
		if err != nil || parsed.Host == "" || !strings.Contains(" nats tls ws wss ", " "+parsed.Scheme+" ") {
			return false
		}
	}
	return true
}
