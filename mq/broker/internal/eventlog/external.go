package eventlog

import (
	"cmp"
	"context"
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/settings"
	"nekoq/services/errs"
)

// externalCluster is the connection to the NATS cluster that stores the event logs if mq.nats.url is set.
type externalCluster struct {
	conn        *nats.Conn
	js          jetstream.JetStream
	redactedURL string
}

// IsExternal reports whether a stream is an event log that an external cluster stores.
func (l *Logs) IsExternal(stream string) bool {
	return l.external != nil && l.deps.Service.IsLog(stream)
}

// DialExternal connects to the external cluster, if one is configured. If the cluster is
// unreachable or the connection breaks, the client keeps retrying in the background.
func (l *Logs) DialExternal(cfg settings.Config) error {
	if cfg.URL == "" {
		return nil
	}
	c := &externalCluster{redactedURL: settings.WithoutPasswords(cfg.URL)}
	options := []nats.Option{
		nats.Name("nekoq " + l.deps.NodeID), nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.Timeout(embedded.StreamTimeout),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if l.ctx.Err() == nil {
				l.deps.Log.Warn("nats: cannot reach the external cluster that stores the event logs; will retry", "mq.nats.url", c.redactedURL, "error", err)
			}
		}),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			l.deps.Log.Warn("nats: error from the external cluster that stores the event logs", "mq.nats.url", c.redactedURL, "error", err)
		}),
	}
	if cfg.Credentials != "" {
		options = append(options, nats.UserCredentials(cfg.Credentials))
	}

	var err error
	if c.conn, err = nats.Connect(cfg.URL, options...); err != nil {
		return errs.New(errs.Unavailable, "mq.nats.url = %q cannot be used: %v", c.redactedURL, err).
			With(errs.Detail{Field: "mq.nats.url", Value: c.redactedURL}).Wrap(err)
	}
	if c.js, err = embedded.NewJetStream(c.conn); err != nil {
		c.conn.Close()
		return err
	}

	l.external = c
	return nil
}

// CloseExternal closes the connection to the external cluster, if there is one.
func (l *Logs) CloseExternal() {
	if l.external != nil {
		l.external.conn.Close()
	}
}

// ExternalClient returns the JetStream client of the external cluster, or nil if none is configured.
func (l *Logs) ExternalClient() jetstream.JetStream {
	if l.external == nil {
		return nil
	}
	return l.external.js
}

// CheckExternal returns an error while the external cluster is unreachable. One must be configured.
func (l *Logs) CheckExternal() error {
	_, err := l.external.jetStream()
	return err
}

// jetStream returns the cluster's JetStream client, or an error while it is disconnected.
func (c *externalCluster) jetStream() (jetstream.JetStream, error) {
	if c.conn.IsConnected() {
		return c.js, nil
	}
	return nil, errs.New(errs.Unavailable,
		"this node cannot reach the external NATS cluster that stores the event logs (mq.nats.url = %q): %v",
		c.redactedURL, cmp.Or(c.conn.LastError(), nats.ErrConnectionReconnecting))
}

// WatchExternal creates missing event logs each time the connection to the external cluster is established.
func (l *Logs) WatchExternal() {
	connected := l.external.conn.StatusChanged(nats.CONNECTED)
	for open := true; open; {
		if l.external.conn.IsConnected() {
			l.deps.Log.Info("nats: connected to the external cluster that stores the event logs", "mq.nats.url", l.external.redactedURL)
			l.createMissingLogs()
		}
		select {
		case _, open = <-connected:
		case <-l.ctx.Done():
			return
		}
	}
}

// createMissingLogs creates the streams of event logs that the external cluster lacks, because their
// topics predate the setting or were created while the cluster was unreachable.
func (l *Logs) createMissingLogs() {
	for _, name := range l.deps.Service.Names().Topics {
		if !l.deps.Service.IsLog(name) {
			continue
		}
		ctx, cancel := context.WithTimeout(l.ctx, embedded.StreamTimeout)
		_, err := l.external.js.Stream(ctx, name)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			var topic *api.Topic
			if topic, err = l.deps.Service.GetTopic(ctx, &api.GetTopicRequest{Topic: name, Stale: true}); err == nil {
				err = l.Set(ctx, topic)
			}
		}
		cancel()
		if err != nil && l.ctx.Err() == nil {
			l.deps.Log.Warn("nats: an event log has no stream yet; set its topic again", "topic", name, "error", err)
		}
	}
}
