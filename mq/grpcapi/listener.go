// Package grpcapi serves CloudEvents over gRPC, as defined in mq/eventspb/events.proto. It only
// translates: every call runs one of the operations that REST serves, through the same gate.
//
// A Listener is safe for concurrent use. Only the server's wiring and configuration import the package.
package grpcapi

import (
	"context"
	"net"
	"path"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/status"

	"nekoq/mq/api"
	pb "nekoq/mq/eventspb"
	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/grpclistener"
	"nekoq/services/grpcserver"
	"nekoq/services/operation"
)

const (
	// maxStreams limits the concurrent calls of one connection.
	maxStreams = 1000
	// pingInterval is the keepalive interval, which detects dead subscribers.
	pingInterval = time.Minute
)

// Config is the section [mq.grpc].
type Config struct {
	Listen string `koanf:"listen" doc:"Address (host:port) of the gRPC listener for CloudEvents, such as 127.0.0.1:9314. Empty disables it."`
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	_, port, err := net.SplitHostPort(c.Listen)
	problems.Want(c.Listen == "" || (err == nil && port != ""), "listen", c.Listen,
		"host:port, such as 127.0.0.1:9314, or empty to disable the listener")
	return problems
}

// Deps holds the dependencies of a Listener. All of them are required.
type Deps struct {
	grpclistener.Deps
	Gate       *operation.Gate
	Operations []*operation.Operation // must include those of mq
	Metrics    prometheus.Registerer
}

// Listener is the gRPC listener of one node.
type Listener struct {
	*grpclistener.Listener
	deps Deps
	send *operation.Operation
}

// Start opens the port and serves it.
func Start(d Deps, cfg Config) (*Listener, error) {
	find := func(name string) *operation.Operation {
		return d.Operations[slices.IndexFunc(d.Operations, func(o *operation.Operation) bool { return o.Name == name })]
	}
	l := &Listener{deps: d, send: find(api.Send.Name)}
	l.Listener = grpclistener.New(d.Deps, l.options())
	pb.RegisterEventsServer(l, &service{
		listener:  l,
		publish:   operation.Typed(d.Gate, &api.Send, l.send),
		settle:    operation.Typed(d.Gate, &api.Settle, find(api.Settle.Name)),
		subscribe: operation.TypedStream(d.Gate, &api.Subscribe, find(api.Subscribe.Name)),
	})

	return l, l.Listen("mq.grpc.listen", cfg.Listen)
}

func (l *Listener) options() grpcserver.Options {
	requests := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_grpc_requests_total", Help: "Finished calls to the gRPC listener, by method and status code.",
	}, []string{"method", "code"})
	l.deps.Metrics.MustRegister(requests)

	return grpcserver.Options{
		MaxRequestBytes: max(int(l.send.MaxBody), maxAcknowledgeBytes),
		MaxStreams:      maxStreams,
		PingInterval:    pingInterval,

		Refuse: func(c net.Conn) *status.Status { return status.Convert(l.grpcError(doors.CheckTLS(c))) },
		Admit:  func(ctx context.Context) error { return l.grpcError(l.admitLarge(ctx)) },
		Check:  func(b []byte, m any) error { return l.grpcError(checkSize(b, m)) },
		After: func(r grpcserver.Result) {
			if r.Method != "" {
				requests.WithLabelValues(path.Base(r.Method), r.Code.String()).Inc()
			}
		},
	}
}

// admitLarge rejects a large request of an unauthenticated client before it is decoded.
func (l *Listener) admitLarge(ctx context.Context) error {
	ctx, err := l.Authenticate(ctx)
	if err == nil {
		_, err = l.deps.Gate.Authenticate(ctx, l.send)
	}
	return err
}
