package mq

import (
	"context"
	"time"

	"nekoq/mq/api"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// The highest delivery limits of a queue.
const (
	maxQueueRate = 6_000_000 // deliveries a minute
	maxUnacked   = 100_000
)

// deliveryLimits validates the limits in a queue's definition.
func deliveryLimits(spec *api.QueueSpec) (topology.DeliveryLimits, error) {
	if spec.Rate < 0 || spec.Rate > maxQueueRate {
		return topology.DeliveryLimits{}, errs.Invalid("rate", spec.Rate, "0 (no limit) to "+itoa(maxQueueRate)+" deliveries per minute")
	}
	if spec.MaxUnacked < 0 || spec.MaxUnacked > maxUnacked {
		return topology.DeliveryLimits{}, errs.Invalid("max_unacked", spec.MaxUnacked, "0 (no limit) to "+itoa(maxUnacked)+" messages")
	}
	return topology.DeliveryLimits{Rate: uint64(spec.Rate), MaxUnacked: uint64(spec.MaxUnacked)}, nil
}

var waitReasonNames = []string{
	queuetable.NoWait:       "",
	queuetable.QueuePaused:  api.WaitQueuePaused,
	queuetable.GroupPaused:  api.WaitGroupPaused,
	queuetable.AtMaxUnacked: api.WaitMaxUnacked,
	queuetable.AtRate:       api.WaitRate,
}

func waitReasonOf(view *state.View, group uint64, now time.Time) string {
	outlook := queuetable.ReadOutlook(view, group, uint64(now.UnixMilli()))
	return waitReasonNames[outlook.WaitReason()]
}

// PauseQueue stops the deliveries of all consumer groups of a queue.
func (s *Service) PauseQueue(ctx context.Context, req *api.PauseQueueRequest) (*api.Queue, error) {
	return s.setPaused(ctx, req.Queue, true /* paused */)
}

// ResumeQueue ends the pause of a queue. A consumer group that was paused on its own stays paused.
func (s *Service) ResumeQueue(ctx context.Context, req *api.PauseQueueRequest) (*api.Queue, error) {
	return s.setPaused(ctx, req.Queue, false /* paused */)
}

func (s *Service) setPaused(ctx context.Context, queue string, paused bool) (*api.Queue, error) {
	payload := record.Encode(&topology.PauseQueue{Name: queue, Paused: paused})
	if _, err := replica.Submit(ctx, s.replica, topology.KindPauseQueue, payload); err != nil {
		return nil, err
	}
	return s.GetQueue(ctx, &api.GetQueueRequest{Queue: queue, Stale: true})
}
