package server

import (
	"context"
	"time"

	"nekoq/mq/broker"
	"nekoq/services/errs"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/wire"
)

// methodStreams is a call between nodes. It takes the argument fresh of broker.Door.Streams, and returns its result.
const methodStreams wire.Method = 0x0f92

// streamHealth finds the health of the JetStream streams, also on a node without a NATS listener.
type streamHealth struct{ *node }

func (h streamHealth) list(ctx context.Context, fresh bool) (streams []peerapi.Stream, err error) {
	if d := instance[*broker.Door](h.node); d != nil {
		return d.Streams(ctx, fresh)
	}

	known, err := replica.Read(ctx, h.replica, replica.Stale, func(v *state.View) bool { return broker.KnowsStreams(v) })
	if err != nil || !known {
		return nil, err
	}

	req, _ := operation.Encode(nil, &fresh) // a boolean always encodes
	for _, node := range h.cluster.Others() {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		resp, err := h.cluster.Call(ctx, node, methodStreams, req)
		cancel()
		if err == nil {
			err = operation.Decode(resp, &streams)
			return streams, err
		}
	}
	return nil, errs.New(errs.Unavailable, "the cluster has JetStream streams, but no node with a NATS listener responds; start one, or use force")
}

func (h streamHealth) servePeers(mux *wire.Mux) {
	mux.Unary(methodStreams, "mq.streams", func(ctx context.Context, req, dst []byte) ([]byte, error) {
		d := instance[*broker.Door](h.node)
		if d == nil {
			return nil, errs.New(errs.ServiceOff, "node %s has no NATS listener", h.cfg.Node.ID)
		}

		var fresh bool
		if err := operation.Decode(req, &fresh); err != nil {
			return nil, err
		}
		streams, err := d.Streams(ctx, fresh)
		if err != nil {
			return nil, err
		}
		return operation.Encode(dst, streams)
	})
}
