package mqtt

import (
	"context"
	"errors"
	"time"

	"nekoq/internal/leader"
	"nekoq/mq/internal/availability"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

const (
	// maxLeaderWait bounds the wait for a timer, because the wall clock may jump.
	maxLeaderWait = 5 * time.Second
	retryDelay    = time.Second
)

var errOutdatedWill = errors.New("a client has retained a message on the topic since the will's connection was lost")

// lead fires timers, continues large fan-outs and publishes wills while this node is the leader.
func (s *Service) lead(ctx context.Context, _ uint64) {
	loop := leader.Loop{Clock: s.deps.Clock, Events: s.deps.Events, Subscriptions: []leader.Subscription{{Topic: mqtttable.TopicDue}}}
	available := availability.NewTracker(uint64(s.deps.Clock.Now().UnixMilli()))
	background := &backgroundWills{service: s, keys: map[string]bool{}}
	defer background.wait()

	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		next, err := s.leadOnce(ctx, available, background)
		if err == nil {
			return next
		}

		if ctx.Err() == nil {
			s.deps.Logger.Warn("mqtt: failed to process timers and wills; will retry", "error", err)
		}
		return leader.Sleep(retryDelay)
	})
}

func (s *Service) leadOnce(ctx context.Context, available *availability.Tracker, background *backgroundWills) (leader.Next, error) {
	background.forgetFinished()

	var now, maintenance, will, availableSince uint64
	var wills []mqtttable.DueWill
	err := s.read(ctx, replica.Stale, func(view *state.View) (err error) {
		now = s.now(view)
		availableSince = available.Since(view, now, maxLeaderWait)
		maintenance, will = mqtttable.NextDue(view)
		wills, err = mqtttable.ReadDueWills(view, now, background.keys)
		return err
	})
	if len(wills) == 0 && len(background.keys) > 0 { // those in the background hide when the next one is due
		will = now + uint64(backgroundPoll.Milliseconds())
	}

	switch next := min(maintenance, will); {
	case err != nil || next == mqtttable.Never:
		return leader.Wait(), err
	case next > now:
		return leader.WaitAtMost(time.Duration(min(next-now, uint64(maxLeaderWait.Milliseconds()))) * time.Millisecond), nil
	}

	wills = background.takeStreamWills(ctx, wills)
	if err := s.publishWills(ctx, wills); err != nil || maintenance > now {
		return leader.Again(), err
	}
	maintain := mqtttable.Maintain{Limits: s.cfg.limits(), Shares: s.shares(), AvailableSince: availableSince}
	_, err = replica.Submit(replica.AsNode(ctx, Name), s.deps.Replica, mqtttable.KindMaintain, record.Encode(&maintain))
	return leader.Again(), err
}

// publishWills publishes those of the wills that their owners still may, and discards the others. The command
// removes each will, so that it is published once however many nodes try. Some may be left for the next call.
func (s *Service) publishWills(ctx context.Context, wills []mqtttable.DueWill) error {
	if len(wills) == 0 {
		return nil
	}

	batch := mqtttable.Batch{Limits: s.cfg.limits(), Shares: s.shares()}
	messages := make([]*message, len(wills))
	rejections := make([]error, len(wills))
	var appends []willAppend
	for i := range wills {
		will := &wills[i]
		m, err := decodeMessage(&will.Publication)
		if err != nil {
			return err
		}

		op := mqtttable.Op{Publish: &mqtttable.Publish{Publication: will.Publication, Will: will.Key, Mode: mqtttable.BestEffort}}
		messages[i] = m
		rejections[i] = s.address(op.Publish, m)
		if err := s.authorizeWill(will, m, op.Publish.Topic); err != nil {
			s.metrics.drop(droppedForbidden, m.Topic, errs.New(errs.Forbidden, "%s may no longer publish this will", will.Owner.User))
			op = mqtttable.Op{DiscardWill: will.Key}
		} else if stream := s.streamOf(op.Publish.Topic, m.addressed); stream != "" && rejections[i] == nil {
			appends = append(appends, willAppend{will, m, stream})
		}
		batch.Ops = append(batch.Ops, op)
	}

	if err := s.appendWills(ctx, appends); err != nil {
		return err
	}

	results, _, err := replica.SubmitFor[mqtttable.Results](replica.AsNode(ctx, Name), s.deps.Replica, mqtttable.KindBatch, &batch)
	for i, result := range results {
		if result.Outcome == mqtttable.Outdated {
			s.metrics.drop(droppedWill, messages[i].Topic, errOutdatedWill)
		} else if p := batch.Ops[i].Publish; p != nil {
			s.afterPublish(ctx, messages[i], p.Topic, result.Outcome, rejections[i])
		}
	}
	return err
}
