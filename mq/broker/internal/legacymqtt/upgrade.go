package legacymqtt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// At cluster version 4, every node closes its MQTT connections. Any of them then closes the streams to new
// messages, which also stops a node that has not seen the version yet, and imports them. Each command of the
// import names its position, so a second node that tries gets a conflict, and continues if the first one fails.

const (
	// settleTime lets all nodes close their connections, and publish the wills of those.
	settleTime = 3 * finishTime
	// problemAfter is how long the import fails before that needs attention. Elections take less.
	problemAfter = 30 * time.Second
)

var (
	errMoving      = errors.New("the streams of MQTT are being moved into the cluster")
	errNotFinished = errors.New("the streams of MQTT are still needed")
)

// upgrade returns when the streams are imported and deleted.
func (h *Hooks) upgrade() {
	for h.IsServing() {
		if !sleep.For(h.Ctx, pollInterval) {
			return
		}
	}
	close(h.closing)

	delay := backoff.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	var last mqtttable.Position
	for closedAt, failingSince := time.Now(), time.Now(); ; {
		progress, _, err := h.progress(replica.Linearizable)
		if err == nil && progress.Position != last { // some node is at work
			last, failingSince, err = progress.Position, time.Now(), errNotFinished
			delay.Reset()
			sleep.For(h.Ctx, time.Second)
		}
		if err == nil {
			h.imported.Store(progress.Open)
			err = h.continueUpgrade(progress, closedAt)
		}

		if err == nil || !sleep.For(h.Ctx, delay.Next()) {
			return
		}
		if !progress.Open && !errors.Is(err, errNotFinished) && !errs.Has(err, errs.Conflict) && time.Since(failingSince) > problemAfter {
			h.report(progress, err)
		}
	}
}

func (h *Hooks) report(progress mqtttable.Progress, cause error) {
	if problem := fmt.Sprintf("%.500s", cause); problem != progress.Problem {
		h.Log.Error("mqtt: cannot import the sessions and retained messages; will retry", "error", cause)
		_ = h.submit(&mqtttable.Import{From: progress.Position, To: progress.Position, Problem: problem}) // the next failure repeats it
	}
}

func (h *Hooks) submit(p *mqtttable.Import) error {
	_, err := replica.Submit(replica.AsNode(h.Ctx, "mqtt"), h.Service.Streams(), mqtttable.KindImport, record.Encode(p))
	return err
}

// continueUpgrade returns nil when nothing is left to do.
func (h *Hooks) continueUpgrade(progress mqtttable.Progress, closedAt time.Time) error {
	b := h.Current()
	switch {
	case !progress.Open && len(progress.Skipped) == len(api.MQTTStreams): // JetStream need not even run
		return h.open(progress.Position)
	case b == nil:
		return errNotStarted
	case b.IsMoving():
		return errMoving
	}

	found, err := b.findStreams(progress.Skipped)
	switch isBegun := progress.Position != (mqtttable.Position{}); {
	case err != nil:
		return err
	case progress.Open && isBegun:
		return b.deleteStreams(found)
	case isBegun || hasState(found):
		sleep.For(h.Ctx, settleTime-time.Since(closedAt))
		return cmp.Or(newImporter(b, found, progress).run(), errNotFinished)
	case !progress.Open:
		return h.open(progress.Position)
	case h.HasUnmoved(): // they may turn up later
		return errNotFinished
	}
	return nil
}

func (h *Hooks) open(at mqtttable.Position) error {
	return cmp.Or(h.submit(&mqtttable.Import{From: at, To: at, Open: true}), errNotFinished)
}

// hasState reports whether a client has ever been admitted. Two streams are created before that.
func hasState(streams []string) bool {
	return slices.ContainsFunc(streams, func(name string) bool { return name != mqttStream && name != ownersStream })
}

// findStreams returns the streams of MQTT that exist and are not skipped.
func (b *Server) findStreams(skipped []string) (found []string, _ error) {
	timeout := requestTimeout
	if !b.Server.JetStreamIsCurrent() { // a request without a leader gets no response
		timeout = 2 * pollInterval
	}
	ctx, cancel := context.WithTimeout(b.Ctx, timeout)
	defer cancel()

	names := b.JetStream.StreamNames(ctx)
	for name := range names.Name() {
		if slices.Contains(api.MQTTStreams, name) && !slices.Contains(skipped, name) {
			found = append(found, name)
		}
	}
	if err := names.Err(); err != nil {
		return nil, fmt.Errorf("JetStream does not list its streams: %w", err)
	}
	return found, nil
}

// deleteStreams deletes imported streams. That of the messages stays until the relay has moved them into their topics.
func (b *Server) deleteStreams(names []string) (err error) {
	ctx, cancel := context.WithTimeout(b.Ctx, requestTimeout)
	defer cancel()

	for _, name := range names {
		if name == mqttStream {
			relay, relayErr := b.JetStream.Consumer(ctx, mqttStream, mqttConsumer)
			if !isConsumerMissing(relayErr) && (relayErr != nil || relay.CachedInfo().NumPending > 0 || relay.CachedInfo().NumAckPending > 0) {
				b.Hooks.WakeRelay()
				err = errNotFinished
				continue
			}
		}
		if deleteErr := b.JetStream.DeleteStream(ctx, name); !errors.Is(deleteErr, jetstream.ErrStreamNotFound) {
			err = cmp.Or(err, deleteErr)
		}
	}
	return err
}
