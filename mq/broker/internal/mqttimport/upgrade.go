package mqttimport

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
	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
)

// Any node closes the streams to new messages, and imports them. Each command of the import names its position,
// so a second node that tries gets a conflict, and continues if the first one fails.

// problemAfter is how long the import fails before that needs attention. Elections take less.
const problemAfter = 30 * time.Second

var (
	errMoving      = errors.New("the streams of MQTT are being moved into the cluster")
	errNotFinished = errors.New("the streams of MQTT are still needed")
)

// upgrade returns when the streams are imported and deleted.
func (i *Importer) upgrade() {
	delay := backoff.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	var last mqtttable.Position
	failingSince := time.Now()
	for {
		progress, err := i.progress()
		if err == nil && progress.Position != last { // some node is at work
			last = progress.Position
			failingSince = time.Now()
			err = errNotFinished
			delay.Reset()
			sleep.For(i.Ctx, time.Second)
		}
		if err == nil {
			err = i.continueUpgrade(progress)
		}

		if err == nil || !sleep.For(i.Ctx, delay.Next()) {
			return
		}
		isStuck := errors.Is(err, jetstream.ErrStreamNotFound) || time.Since(failingSince) > problemAfter
		if isStuck && !progress.Open && !errors.Is(err, errNotFinished) && !errs.Has(err, errs.Conflict) {
			i.report(progress, err)
		}
	}
}

// report stores a new problem. If that fails, the next attempt repeats it.
func (i *Importer) report(progress mqtttable.Progress, cause error) {
	problem := fmt.Sprintf("%.500s", cause)
	if problem != progress.Problem && i.submit(&mqtttable.Import{From: progress.Position, To: progress.Position, Problem: problem}) == nil {
		i.Log.Error("mqtt: cannot import the sessions and retained messages; will retry", "error", cause)
	}
}

func (i *Importer) submit(p *mqtttable.Import) error {
	_, err := replica.Submit(replica.AsNode(i.Ctx, "mqtt"), i.Service.Streams(), mqtttable.KindImport, record.Encode(p))
	return err
}

// continueUpgrade returns nil when nothing is left to do.
func (i *Importer) continueUpgrade(progress mqtttable.Progress) error {
	b := i.Current()
	switch {
	case !progress.Open && len(progress.Skipped) == len(api.MQTTStreams): // JetStream need not even run
		return i.open(progress.Position)
	case b == nil:
		return errNotStarted
	case b.IsMoving():
		return errMoving
	}

	r := &reader{Server: b, next: mqtttable.Import{From: progress.Position, To: progress.Position}}
	r.openStreams(progress.Skipped)

	switch isBegun := progress.Position != (mqtttable.Position{}); {
	case r.err != nil:
		return r.err
	case progress.Open && isBegun:
		return r.deleteStreams()
	case isBegun || r.hasState():
		return cmp.Or(r.run(progress.Skipped), errNotFinished)
	case !progress.Open:
		return i.open(progress.Position)
	case i.HasUnmoved(): // they may turn up later
		return errNotFinished
	}
	return nil
}

func (i *Importer) open(at mqtttable.Position) error {
	return cmp.Or(i.submit(&mqtttable.Import{From: at, To: at, Open: true}), errNotFinished)
}

// hasState reports whether a client has ever been admitted. The other two streams are created before that.
func (r *reader) hasState() bool {
	return cmp.Or(r.streams[sessionsStream], r.streams[retainedStream], r.streams[heldStream], r.streams[releasesStream]) != nil
}

// openStreams opens the streams of MQTT that exist and are not skipped.
func (r *reader) openStreams(skipped []string) {
	timeout := requestTimeout
	if !r.Server.Server.JetStreamIsCurrent() { // a request without a leader gets no response
		timeout = leaderlessTimeout
	}
	ctx, cancel := context.WithTimeout(r.Ctx, timeout)
	defer cancel()

	names, err := collect(r.JetStream.StreamNames(ctx))
	if err != nil {
		r.err = fmt.Errorf("JetStream does not list its streams: %w", err)
	}

	r.streams = map[string]jetstream.Stream{}
	for _, name := range api.MQTTStreams {
		if r.err == nil && names[name] && !slices.Contains(skipped, name) {
			r.streams[name], err = r.JetStream.Stream(r.Ctx, name)
			r.check(name, err)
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
func (r *reader) deleteStreams() (err error) {
	for name, stream := range r.streams {
		if name == mqttStream && !r.isRelayed(stream) {
			wake.Notify(r.Importer.relayWanted)
			err = errNotFinished
		} else {
			deleteErr := r.JetStream.DeleteStream(r.Ctx, name) // one stream does not hold up the others
			err = cmp.Or(err, deleteErr)
		}
	}
	return err
}

// isRelayed allows for responses from a replica without a leader, whose stream may lag, and whose NumPending is zero.
func (r *reader) isRelayed(stream jetstream.Stream) bool {
	info := stream.CachedInfo()
	if info.Cluster != nil && info.Cluster.Leader == "" {
		return false
	}

	relay, err := stream.Consumer(r.Ctx, mqttConsumer)
	return info.State.Msgs == 0 || (err == nil && relay.CachedInfo().Delivered.Stream >= info.State.LastSeq && relay.CachedInfo().NumAckPending == 0)
}
