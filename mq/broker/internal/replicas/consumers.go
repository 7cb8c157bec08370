package replicas

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

// A durable consumer may ask for one replica although its stream has more. It loses its position with that
// node. The survey omits consumers, since there can be very many, so each server reports only these.

// ConsumersSubject is where each node is asked for a consumerReport, in the system account.
const ConsumersSubject = "$NEKOQ.CONSUMERS"

type consumerReport struct {
	Server string            `json:"server"`
	Total  int               `json:"total"`  // its consumers of any kind
	Single map[string]string `json:"single"` // by stream, one of its unreplicated consumers
}

// ServeConsumers handles a message on ConsumersSubject.
func ServeConsumers(srv *server.Server, m *nats.Msg) {
	report := consumerReport{Server: srv.Name(), Single: map[string]string{}}
	for _, stream := range LocalStreams(srv, server.JSzOptions{Consumer: true}) {
		report.Total += len(stream.Consumer)
		for _, c := range stream.Consumer {
			if stream.Config.Replicas > 1 && c.Config.Durable != "" && c.Config.Replicas == 1 && !c.Config.MemoryStorage {
				report.Single[stream.Name] = max(report.Single[stream.Name], c.Name)
			}
		}
	}

	data, _ := json.Marshal(report) // strings and numbers always encode
	_ = m.Respond(data)             // fails only if the connection is closed
}

// followStream makes this server's consumers of a stream follow its replica count. JetStream would lower their
// own counts with the stream's, and never raise them again. One that it fails for ends up in the reports.
func followStream(ctx context.Context, srv *Server, name string) {
	for _, stream := range LocalStreams(srv.Server, server.JSzOptions{Consumer: true}) {
		for _, c := range stream.Consumer {
			if stream.Name == name && c.Config.Replicas > 1 {
				c.Config.Replicas = 0
				_ = srv.API.Call(ctx, "CONSUMER.CREATE."+name+"."+c.Name, server.CreateConsumerRequest{Stream: name, Config: *c.Config, Action: server.ActionUpdate}, nil)
			}
		}
	}
}

// LocalStreams returns the clients' streams on this server, with their configuration and the details that o selects.
func LocalStreams(srv *server.Server, o server.JSzOptions) []server.StreamDetail {
	o.Account = server.DEFAULT_GLOBAL_ACCOUNT
	o.Streams = true
	o.Config = true
	account, err := srv.JszAccount(&o)
	if err != nil {
		return nil
	}
	return account.Streams
}

// consumerWatch keeps the last report of each server, also while that is down.
type consumerWatch struct {
	reports map[string]consumerReport
	taken   time.Time
	total   int
}

// refresh returns the servers that have reported.
func (w *consumerWatch) refresh(srv *Server, now time.Time) (reported map[string]bool) {
	if w.reports == nil {
		w.reports = map[string]consumerReport{}
	}
	w.taken = now
	w.total = 0

	reported = map[string]bool{}
	responses, _ := srv.AskAll(ConsumersSubject, nil, requestTimeout)
	for _, data := range responses {
		var report consumerReport
		if json.Unmarshal(data, &report) == nil {
			w.reports[report.Server] = report
			w.total += report.Total
			reported[report.Server] = true
		}
	}
	return reported
}

// checkReported returns an error if a running server may have an unreplicated consumer that it has not reported.
func (s *survey) checkReported(reported map[string]bool) error {
	for _, copies := range s.copies {
		for _, c := range copies {
			if c.Config.Replicas > 1 && !reported[c.server] {
				return errs.New(errs.Unavailable, "node %s did not report its consumers in time, and may have the only copy of one; try again, or use force",
					nodeOf(c.server))
			}
		}
	}
	return nil
}

// addTo names a stream's unreplicated consumers. With one, the stream tolerates no failure.
func (w *consumerWatch) addTo(s *api.Stream, r *roster) {
	for _, name := range slices.Sorted(maps.Keys(w.reports)) {
		if consumer := w.reports[name].Single[s.Name]; consumer != "" && r.isMember(name) && len(s.Replicas) > 1 {
			s.SingleConsumers = append(s.SingleConsumers, api.SingleConsumer{Name: consumer, Node: nodeOf(name)})
			s.MayFail = 0
		}
	}
}
