// Package grpcapi serves OTLP over gRPC.
//
// A Listener is safe for concurrent use. Only package server imports it.
package grpcapi

import (
	"context"
	"net"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"nekoq/services/doors"
	"nekoq/services/errs"
	"nekoq/services/grpclistener"
	"nekoq/services/grpcserver"
	"nekoq/traces"
	"nekoq/traces/api"
	"nekoq/traces/otlp"
)

// maxStreams limits the concurrent calls of one connection.
const maxStreams = 100

// Listener is the OTLP/gRPC listener of one node.
type Listener struct {
	*grpclistener.Listener
	deps    grpclistener.Deps
	service *traces.Service
}

// message is a request that is left encoded, to be measured first.
type message struct{ body []byte }

// Start opens the port and serves it.
func Start(d grpclistener.Deps, s *traces.Service, address string) (*Listener, error) {
	l := &Listener{deps: d, service: s}
	l.Listener = grpclistener.New(d, grpcserver.Options{
		MaxRequestBytes: api.MaxRequestBytes,
		MaxStreams:      maxStreams,
		Refuse:          func(c net.Conn) *status.Status { return status.Convert(l.grpcError(doors.CheckTLS(c))) },
		Admit:           func(ctx context.Context) error { return l.grpcError(l.admitLarge(ctx)) },
		Decode: func(b []byte, m any) bool {
			m.(*message).body = b
			return true
		},
	})

	l.register("trace.v1.TraceService", l.exporter(otlp.Traces))
	l.register("logs.v1.LogsService", l.exporter(otlp.Logs))
	l.register("metrics.v1.MetricsService", func(context.Context, func(any) error) (any, error) {
		return nil, status.Error(codes.Unimplemented, otlp.NoMetrics)
	})
	return l, l.Listen("traces.grpc_listen", address)
}

type handler func(ctx context.Context, decode func(any) error) (any, error)

func (l *Listener) register(service string, h handler) {
	l.RegisterService(&grpc.ServiceDesc{
		ServiceName: "opentelemetry.proto.collector." + service, HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{
			MethodName: "Export",
			Handler: func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
				response, err := h(ctx, decode)
				return response, l.grpcError(err)
			},
		}},
	}, l)
}

// admitLarge rejects a large request of an unauthorized sender while it still arrives.
func (l *Listener) admitLarge(ctx context.Context) error {
	ctx, err := l.Authenticate(ctx)
	if err != nil {
		return err
	}
	return l.service.Authorize(ctx)
}

func (l *Listener) exporter(signal otlp.Signal) handler {
	return func(ctx context.Context, decode func(any) error) (any, error) {
		ctx, err := l.Begin(ctx)
		if err == nil {
			err = l.service.Admit(ctx)
		}
		if err != nil {
			return nil, err
		}

		// decode decompresses, so it runs within the limit on concurrent requests.
		exported, err := l.service.Receive(ctx, "", func() ([]otlp.Request, error) {
			var m message
			if err := decode(&m); status.Code(err) == codes.ResourceExhausted {
				return nil, errs.New(errs.TooLarge,
					"the request exceeds the limit of %d bytes after decompression; send smaller batches", api.MaxRequestBytes)
			} else if err != nil {
				return nil, errs.New(errs.InvalidArgument, "%s", status.Convert(err).Message())
			}
			return []otlp.Request{{Signal: signal, Format: otlp.Protobuf, Body: m.body}}, nil
		})
		if err != nil {
			return nil, err
		}

		_ = grpc.SetHeader(ctx, metadata.Pairs(api.RateHeader, strconv.FormatFloat(exported.Rate, 'f', -1, 64))) // nothing has been sent
		body, err := otlp.Response(signal, otlp.Protobuf, exported)
		return grpcserver.Raw(body), err
	}
}

// grpcError converts an error to a status, with a RetryInfo if the sender should retry.
func (l *Listener) grpcError(err error) error {
	if _, isStatus := status.FromError(err); isStatus {
		return err
	}

	e := errs.From(err)
	_, code := otlp.Status(e.Code)
	st := status.New(code, strings.ToValidUTF8(e.Message, "?"))
	switch code {
	case codes.Internal:
		l.deps.Logger.Error("an OTLP call failed", "error", err)
	case codes.Unavailable:
		if detailed, err := st.WithDetails(&errdetails.RetryInfo{RetryDelay: durationpb.New(retryDelay(e))}); err == nil {
			st = detailed
		}
	}
	return st.Err()
}

func retryDelay(e *errs.Error) time.Duration {
	for _, d := range e.Details {
		if seconds, err := strconv.Atoi(d.Value); err == nil && d.Field == errs.RetryAfterField {
			return time.Duration(seconds) * time.Second
		}
	}
	return time.Second
}
