package tasks

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/anypb"

	"nekoq/hosts/api"
)

// From hosts/processor/processor.proto.
const (
	dispatchMethod = "/nekoq.processor.v1.Processor/Dispatch"
	replyOK        = "ok"
	replyErr       = "err"
)

// envelopeBytes is more than the encoding adds to the body of a reply.
const envelopeBytes = 64

// callProcessor passes a message to the app that handles its type.
func (r *Runner) callProcessor(ctx context.Context, m *api.Message) *api.ResultReport {
	socket, known, running := r.Processor(m.Type)
	if !known {
		return outcome(api.Refused, api.CodeUnknownType, "no app on this host handles the type %q; list it under handles in an app file", m.Type)
	}
	if !running {
		return outcome(api.Refused, api.CodeProcessorDown, "the app that handles the type %q is not running; see `nekoq app status`", m.Type)
	}

	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", socket)
	if err != nil && expired(ctx) {
		return cutShort(ctx)
	}
	if err != nil {
		return outcome(api.Refused, api.CodeProcessorDown,
			"the app that handles the type %q does not listen on NEKOQ_PROCESSOR_SOCKET: %v", m.Type, err)
	}
	defer conn.Close()

	reply, err := dispatch(ctx, conn, m)
	switch {
	case err == nil:
		return replyResult(reply)
	case expired(ctx):
		return cutShort(ctx)
	case status.Code(err) == codes.Unavailable:
		return outcome(api.Failed, api.CodeProcessorDown, "the processor went away during the call: %s", status.Convert(err).Message())
	}
	return outcome(api.Failed, "", "the call of the processor failed with gRPC status %s: %s", status.Code(err), status.Convert(err).Message())
}

// expired reports whether ctx has ended. A socket or the processor may notice the deadline before ctx does.
func expired(ctx context.Context) bool {
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		<-ctx.Done()
	}
	return ctx.Err() != nil
}

// dispatch makes one call on a connection. The contract's message has the wire format of
// google.protobuf.Any, so it needs no generated code.
func dispatch(ctx context.Context, conn net.Conn, m *api.Message) (*anypb.Any, error) {
	var used atomic.Bool
	channel, err := grpc.NewClient("passthrough:///localhost",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			if used.Swap(true) {
				return nil, errors.New("the connection was closed")
			}
			return conn, nil
		}))
	if err != nil {
		return nil, err
	}
	defer channel.Close()

	var reply anypb.Any
	err = channel.Invoke(ctx, dispatchMethod, &anypb.Any{TypeUrl: m.Type, Value: m.Input},
		&reply, grpc.MaxCallRecvMsgSize(api.MaxOutputBytes+envelopeBytes))
	return &reply, err
}

func replyResult(reply *anypb.Any) *api.ResultReport {
	var result *api.ResultReport
	switch kind, body := reply.GetTypeUrl(), reply.GetValue(); {
	case len(body) > api.MaxOutputBytes:
		return outcome(api.Failed, "", "the processor's reply has %d bytes; the limit is %d", len(body), api.MaxOutputBytes)
	case kind == replyOK:
		result = &api.ResultReport{Outcome: api.OK}
	case kind == replyErr:
		result = outcome(api.Failed, "", "the processor replied err")
	default:
		result = outcome(api.Failed, "", "the processor's reply has the type %.64q; it must be ok or err", kind)
	}
	result.Stdout = reply.GetValue()
	return result
}
