package grpcapi

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"nekoq/mq/api"
	pb "nekoq/mq/eventspb"
	"nekoq/services/errs"
	"nekoq/services/grpcserver"
	"nekoq/services/operation"
	"nekoq/services/tracecontext"
)

// service implements the calls of events.proto.
type service struct {
	pb.UnimplementedEventsServer

	listener  *Listener
	publish   func(context.Context, *api.PublishRequest) (*api.Published, error)
	settle    func(context.Context, *api.SettleRequest) (*api.Settled, error)
	subscribe func(context.Context, *api.SubscribeRequest) (operation.Source[api.Taken], error)
}

// serve authenticates the caller, runs call and converts its error into a gRPC status.
func (s *service) serve(ctx context.Context, call func(context.Context) error) error {
	ctx, err := s.listener.Begin(ctx)
	if err == nil {
		err = call(ctx)
	}
	return s.listener.grpcError(err)
}

// Publish implements pb.EventsServer.
func (s *service) Publish(ctx context.Context, req *pb.PublishRequest) (resp *pb.PublishResponse, err error) {
	err = s.serve(ctx, func(ctx context.Context) error {
		m, err := messageOf(req.Event)
		if err != nil {
			return err
		}

		resp, err = s.store(ctx, req.Topic, []api.NewMessage{m})
		return err
	})
	return resp, err
}

// PublishBatch implements pb.EventsServer.
func (s *service) PublishBatch(ctx context.Context, req *pb.PublishBatchRequest) (resp *pb.PublishResponse, err error) {
	err = s.serve(ctx, func(ctx context.Context) (err error) {
		messages := make([]api.NewMessage, len(req.Batch.GetEvents()))
		for i, event := range req.Batch.GetEvents() {
			if messages[i], err = messageOf(event); err != nil {
				e := *errs.From(err)
				e.Message = "event " + strconv.Itoa(i+1) + ": " + e.Message
				return &e
			}
		}

		resp, err = s.store(ctx, req.Topic, messages)
		return err
	})
	return resp, err
}

func (s *service) store(ctx context.Context, topic string, messages []api.NewMessage) (*pb.PublishResponse, error) {
	parent, _ := grpcserver.Header(ctx, tracecontext.ParentHeader)
	state, _ := grpcserver.Header(ctx, tracecontext.StateHeader)
	ctx = tracecontext.NewContext(ctx, tracecontext.Parse(parent, state))

	published, err := s.publish(ctx, &api.PublishRequest{Topic: topic, Messages: messages})
	if err != nil {
		return nil, err
	}

	resp := &pb.PublishResponse{MessageIds: published.IDs}
	for _, i := range published.DuplicatesAt {
		resp.Duplicates = append(resp.Duplicates, int32(i))
	}
	for _, i := range published.UnroutedAt {
		resp.Unrouted = append(resp.Unrouted, int32(i))
	}
	return resp, nil
}

var errReconnect = errs.New(errs.Unavailable, "the node is stopping or has redirected this client; subscribe again")

// Subscribe implements pb.EventsServer.
func (s *service) Subscribe(req *pb.SubscribeRequest, stream grpc.ServerStreamingServer[pb.Delivery]) error {
	return s.serve(stream.Context(), func(ctx context.Context) error {
		ctx, cancel := grpcserver.UntilDrain(ctx, errReconnect)
		defer cancel()

		err := s.deliver(ctx, req, stream)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	})
}

func (s *service) deliver(ctx context.Context, req *pb.SubscribeRequest, stream grpc.ServerStreamingServer[pb.Delivery]) error {
	source, err := s.subscribe(ctx, &api.SubscribeRequest{
		Queue: req.Queue, Group: req.Group, Prefetch: int(req.Prefetch),
		AckWait: operation.Duration(req.AckWait.AsDuration()), Member: req.Member,
	})
	if err != nil {
		return err
	}
	defer source.Close()

	if err := stream.SendHeader(nil); err != nil {
		return errs.New(errs.Canceled, "the client closed the stream").Wrap(err)
	}
	for {
		taken, err := source.Next(ctx)
		if err != nil {
			return err
		}

		// One event for each gRPC message, because clients accept only 4 MiB by default.
		for i := range taken.Messages {
			m := &taken.Messages[i]
			if err := stream.Send(&pb.Delivery{
				Event: eventOf(m), Receipt: m.Receipt, Attempt: m.Attempt, MessageId: m.ID,
				Topic: m.Topic, Key: validText(m.Key), Order: validText(m.Order),
			}); err != nil {
				return errs.New(errs.Unavailable, "cannot send to the subscriber: %s", status.Convert(err).Message())
			}
		}
	}
}

var actions = map[pb.AcknowledgeRequest_Action]string{
	pb.AcknowledgeRequest_ACTION_ACK:     api.Ack,
	pb.AcknowledgeRequest_ACTION_RETRY:   api.Retry,
	pb.AcknowledgeRequest_ACTION_REJECT:  api.Reject,
	pb.AcknowledgeRequest_ACTION_EXTEND:  api.Extend,
	pb.AcknowledgeRequest_ACTION_RETURN:  api.Return,
	pb.AcknowledgeRequest_ACTION_RELEASE: api.Release,
}

// Acknowledge implements pb.EventsServer.
func (s *service) Acknowledge(ctx context.Context, req *pb.AcknowledgeRequest) (*pb.AcknowledgeResponse, error) {
	resp := &pb.AcknowledgeResponse{}
	return resp, s.serve(ctx, func(ctx context.Context) error {
		action, known := actions[req.Action]
		if !known {
			return errs.Invalid("action", req.Action, "an action of events.proto")
		}

		settled, err := s.settle(ctx, &api.SettleRequest{
			Queue: req.Queue, Action: action, Receipts: req.Receipts, Delay: operation.Duration(req.Delay.AsDuration()), Reason: req.Reason,
		})
		if err != nil {
			return err
		}

		for _, rejected := range settled.Refused {
			resp.Invalid = append(resp.Invalid, &pb.AcknowledgeResponse_InvalidReceipt{Receipt: rejected.Receipt, Code: rejected.Code})
		}
		return nil
	})
}
