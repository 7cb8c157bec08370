package mqtt

import (
	"context"
	"slices"
	"time"

	"nekoq/internal/sleep"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// maxWillWait is how long wills wait for a stream without a leader. It outlasts an election. Subscribers must
// hear of a lost device even if a stream stays down, and the device's next CONNECT waits too.
const maxWillWait = 15 * time.Second

// willAppend is a will that a stream captures.
type willAppend struct {
	will    *mqtttable.DueWill
	message *message
	stream  string
}

// appendWills gives wills to their streams, before the command that removes them. Several nodes may try, and only
// one of them publishes a will. So it goes to the stream as a resend, and that node's copy then serves NATS
// subscribers. The stream ignores the copy by its ID.
func (s *Service) appendWills(ctx context.Context, wills []willAppend) error {
	wills, err := s.withoutOutdated(ctx, wills)
	if err != nil {
		return err
	}

	deadline := time.Now().Add(maxWillWait)
	for len(wills) > 0 {
		wills = s.tryWills(ctx, wills, time.Now().After(deadline))
		if len(wills) > 0 {
			sleep.For(ctx, failurePause)
		}
		if ctx.Err() != nil { // the wills stay due
			return context.Cause(ctx)
		}
	}
	return nil
}

// withoutOutdated removes the wills that the command will discard.
func (s *Service) withoutOutdated(ctx context.Context, wills []willAppend) ([]willAppend, error) {
	err := s.read(ctx, replica.Stale, func(view *state.View) error {
		wills = slices.DeleteFunc(wills, func(w willAppend) bool { return w.will.IsOutdated(view, w.message.Topic) })
		return nil
	})
	return wills, err
}

// tryWills returns the wills that need another attempt. As with a full queue, a will skips a stream that rejects it.
func (s *Service) tryWills(ctx context.Context, wills []willAppend, isLast bool) (left []willAppend) {
	writes := make([]*streamWrite, len(wills))
	for i, w := range wills {
		w.message.streamID = streamID(slices.Clone(w.will.Key), w.message)
		writes[i] = &streamWrite{stream: w.stream, copy: copyOf(w.message, true /* logged */), isResend: true}
	}
	s.streams.write(ctx, writes)

	for i, write := range writes {
		switch outcome := outcomeOfAppend(write.err); {
		case outcome == mqtttable.OK:
		case outcome == mqtttable.Later && !isLast:
			left = append(left, wills[i])
		default:
			s.metrics.drop(droppedRejected, wills[i].message.Topic, write.err)
		}
	}
	return left
}
