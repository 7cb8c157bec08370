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
	closedAt := time.Now()
	failingSince := time.Now()
	for {
		progress, _, err := h.progress(replica.Linearizable)
		if err == nil && progress.Position != last { // some node is at work
			last = progress.Position
			failingSince = time.Now()
			err = errNotFinished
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
		isStuck := errors.Is(err, jetstream.ErrStreamNotFound) || time.Since(failingSince) > problemAfter
		if isStuck && !progress.Open && !errors.Is(err, errNotFinished) && !errs.Has(err, errs.Conflict) {
			h.report(progress, err)
		}
	}
}

// report stores a new problem. If that fails, the next attempt repeats it.
func (h *Hooks) report(progress mqtttable.Progress, cause error) {
	problem := fmt.Sprintf("%.500s", cause)
	if problem != progress.Problem && h.submit(&mqtttable.Import{From: progress.Position, To: progress.Position, Problem: problem}) == nil {
		h.Log.Error("mqtt: cannot import the sessions and retained messages; will retry", "error", cause)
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

	im := &importer{Server: b, next: mqtttable.Import{From: progress.Position, To: progress.Position}}
	im.openStreams(progress.Skipped)

	switch isBegun := progress.Position != (mqtttable.Position{}); {
	case im.err != nil:
		return im.err
	case progress.Open && isBegun:
		return im.deleteStreams()
	case isBegun || im.hasState():
		sleep.For(h.Ctx, settleTime-time.Since(closedAt))
		return cmp.Or(im.run(progress.Skipped), errNotFinished)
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

// hasState reports whether a client has ever been admitted. The other two streams are created before that.
func (im *importer) hasState() bool {
	return cmp.Or(im.streams[sessionsStream], im.streams[retainedStream], im.streams[heldStream], im.streams[releasesStream]) != nil
}

// openStreams opens the streams of MQTT that exist and are not skipped.
func (im *importer) openStreams(skipped []string) {
	timeout := requestTimeout
	if !im.Server.Server.JetStreamIsCurrent() { // a request without a leader gets no response
		timeout = 2 * pollInterval
	}
	ctx, cancel := context.WithTimeout(im.Ctx, timeout)
	defer cancel()

	names, err := collect(im.JetStream.StreamNames(ctx))
	if err != nil {
		im.err = fmt.Errorf("JetStream does not list its streams: %w", err)
	}

	im.streams = map[string]jetstream.Stream{}
	for _, name := range api.MQTTStreams {
		if im.err == nil && names[name] && !slices.Contains(skipped, name) {
			im.streams[name], err = im.JetStream.Stream(im.Ctx, name)
			im.check(name, err)
		}
	}
}

// collect returns the names of streams or consumers as a set.
func collect(list jetstream.StreamNameLister) (map[string]bool, error) {
	names := map[string]bool{}
	for name := range list.Name() {
		names[name] = true
	}
	return names, list.Err()
}

// deleteStreams deletes imported streams. That of the messages stays until the relay has moved them into their topics.
func (im *importer) deleteStreams() (err error) {
	for name, stream := range im.streams {
		if name == mqttStream && !im.isRelayed(stream) {
			im.Hooks.WakeRelay()
			err = errNotFinished
		} else {
			deleteErr := im.JetStream.DeleteStream(im.Ctx, name) // one stream does not hold up the others
			err = cmp.Or(err, deleteErr)
		}
	}
	return err
}

// isRelayed allows for responses from a replica without a leader, whose stream may lag, and whose NumPending is zero.
func (im *importer) isRelayed(stream jetstream.Stream) bool {
	info := stream.CachedInfo()
	if info.Cluster != nil && info.Cluster.Leader == "" {
		return false
	}

	relay, err := stream.Consumer(im.Ctx, mqttConsumer)
	return info.State.Msgs == 0 || (err == nil && relay.CachedInfo().Delivered.Stream >= info.State.LastSeq && relay.CachedInfo().NumAckPending == 0)
}
