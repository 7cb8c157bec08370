package scheduling

import (
	"context"
	"errors"
	"time"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/scheduling/internal/table"
	"nekoq/services/state"
)

// StopTakingRuns makes this node finish its runs and accept no others, for good. It does not wait for them.
func (s *Service) StopTakingRuns() { s.startDrain() }

// AwaitRuns returns when the runs that StopTakingRuns has left to this node are finished, or ctx ends.
func (s *Service) AwaitRuns(ctx context.Context) { _ = wake.WaitGroup(ctx, &s.serving) }

// Drain shuts the service down. It aborts the active runs, which are then lost, and ends the polls of workers.
func (s *Service) Drain(context.Context) error {
	s.stop()
	s.serving.Wait()
	s.running.Wait()

	s.transport.CloseIdleConnections()
	s.singleUse.CloseIdleConnections()
	return s.logs.Close()
}

const (
	// retireTimeout outlasts an election. It is all that a node without runs waits if the quorum is gone.
	retireTimeout = 2 * time.Second
	drainPoll     = 10 * time.Millisecond
)

var errHandedOver = errors.New("the node is stopping")

// drainRuns stops new assignments to this node, for a shutdown or maintenance, and waits until it holds no runs.
func (ex *executor) drainRuns() {
	retired := ex.tryRetire()
	if held := ex.countHeld(); held > 0 {
		ex.log.Info("jobs: this node takes no new runs, and finishes those that it has", "runs", held)
	}

	for ex.ctx.Err() == nil && ex.countHeld() > 0 {
		if ex.hasLeaseEnded() {
			break // other nodes may repeat the runs by now, so waiting for a quorum would save nothing
		}
		if !retired {
			retired = ex.tryRetire()
		}
		if retired && ex.draining.Err() != nil {
			ex.handOverHostRuns()
		}
		sleep.On(ex.ctx, ex.clock, drainPoll)
	}

	if active := ex.countActive(); active > 0 && ex.stopped.Err() != nil {
		ex.log.Warn("jobs: this node stops before its runs have finished; their attempts are lost", "runs", active)
	}
}

// tryRetire reports whether the node is certain to get no more runs.
func (ex *executor) tryRetire() bool {
	ctx, cancel := context.WithTimeout(ex.ctx, retireTimeout)
	defer cancel()
	return ex.retryTransient(ctx, func() error { return ex.retire(ctx, ex.id) }) == nil
}

// countHeld returns the number of runs that are assigned to this node. Unlike countActive, it includes those that
// watchAssignments has yet to start.
func (ex *executor) countHeld() (held int) {
	_ = ex.withView(ex.ctx, func(v *state.View) error { // it fails only when the node stops
		if holder := table.GetHolder(v, ex.id); holder != nil {
			held = int(holder.Busy)
		}
		return nil
	})
	return held
}

func (ex *executor) countActive() int {
	ex.mu.Lock()
	defer ex.mu.Unlock()
	return len(ex.active)
}

func (ex *executor) hasLeaseEnded() bool { return ex.clock.Now().Sub(*ex.renewed.Load()) > ex.ttl }

// handOverHostRuns ends the attempts that only follow a command on hosts. That can take hours, and goes on without
// this node.
func (ex *executor) handOverHostRuns() {
	ex.mu.Lock()
	defer ex.mu.Unlock()
	for _, attempt := range ex.active {
		if attempt.canHandOver {
			attempt.stop(errHandedOver)
		}
	}
}
