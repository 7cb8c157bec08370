package connect

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"regexp"
	"slices"
	"strings"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/record"
)

// idleCheckInterval is how often a task without records makes sure that its transactional sink still has the last batch.
const idleCheckInterval = 5 * time.Second

// mark is what a transactional sink stores as its position. With the batch's number and counts, the
// next attempt can make the commit to the cluster that a crash prevented.
type mark struct {
	Batch    uint64
	Counts   api.Counts
	Position []byte
}

// Fields is the stored form.
func (m *mark) Fields(c *record.Codec) {
	for _, n := range []*uint64{&m.Batch, &m.Counts.Read, &m.Counts.Written, &m.Counts.Filtered, &m.Counts.Errors} {
		c.Uint(n)
	}
	c.Bytes(&m.Position)
}

func parseMark(stored []byte) (mark, error) {
	m, err := record.Decode[mark](stored)
	if err != nil {
		return m, connector.Permanent(errors.New("sink: the pipeline's position in the table nekoq_positions is damaged; " +
			"start over with nekoq pipeline reset"))
	}
	return m, nil
}

// lastWrite is what the cluster stores about a transactional sink, as the checkpoint's delivery. It tells a database
// that has lost batches from one that the pipeline has never written to.
type lastWrite struct {
	Target uint64 // see targetOf
	Batch  uint64
	// StrictFrom is the first revision of the definition that must accept findings itself. Earlier releases store none.
	StrictFrom uint64
	// CascadesFrom is the same for api.AcceptMissingCascades.
	CascadesFrom uint64
}

// lastWriteTag tells a lastWrite from other deliveries.
const lastWriteTag = "S"

// Fields is the stored form.
func (w *lastWrite) Fields(c *record.Codec) {
	c.Uint(&w.Target)
	c.Uint(&w.Batch)
	if c.More(w.StrictFrom > 0) {
		c.Uint(&w.StrictFrom)
	}
	if c.More(w.CascadesFrom > 0) {
		c.Uint(&w.CascadesFrom)
	}
}

// parseLastWrite returns zero for any other delivery.
func parseLastWrite(delivery []byte) lastWrite {
	w, _ := decodeDelivery[lastWrite](lastWriteTag, delivery)
	return w
}

var databaseAddress = regexp.MustCompile(`^\w+://([^:@]*)(?:[^/?]*@)?([^?]*).*`)

// targetOf returns a digest of the user, the hosts and the database of an SQL sink. The user can have a table of positions of its own.
func targetOf(sink *api.Sink) uint64 {
	h := fnv.New64a()
	if database := cmp.Or(sink.Postgres, sink.MySQL); database != nil {
		h.Write([]byte(databaseAddress.ReplaceAllString(strings.TrimSpace(database.URL.Value), "$1@$2")))
	}
	return h.Sum64()
}

// sinkState is what an attempt knows of its transactional sink.
type sinkState struct {
	target uint64
	mark   []byte // that it has stored, or nil
	behind bool   // the source was opened at an older position than the cluster's

	strictFrom, cascadesFrom uint64 // see lastWrite
}

// keepReleasedLeniency accepts what the target of a pipeline may have done on purpose under an earlier release,
// until the definition changes.
func (a *attempt) keepReleasedLeniency() {
	last, task := parseLastWrite(a.stored), &a.env.Task
	a.sinkState.strictFrom = max(last.StrictFrom, 1)
	if last.Target != 0 && last.StrictFrom == 0 {
		a.sinkState.strictFrom = task.Revision + 1
	}
	if task.Revision < a.sinkState.strictFrom {
		task.Spec.Accept = append(slices.Clip(task.Spec.Accept), api.AcceptSkippedRows, api.AcceptDifferentKey)
	}

	a.sinkState.cascadesFrom = max(last.CascadesFrom, 1)
	if a.committed > 0 && last.CascadesFrom == 0 {
		a.sinkState.cascadesFrom = task.Revision + 1
	}
	if task.Revision < a.sinkState.cascadesFrom && task.Spec.Source.MySQL != nil && task.Spec.Sink.Database() != nil {
		task.Spec.Accept = append(slices.Clip(task.Spec.Accept), api.AcceptMissingCascades)
		a.restartsOnChange.Store(true)
	}
}

// noteMark records what the sink has stored, for the next commit and the checks of an idle task.
func (a *attempt) noteMark(stored []byte, batch uint64) {
	a.sinkState.mark = stored
	last := lastWrite{Target: a.sinkState.target, Batch: batch, StrictFrom: a.sinkState.strictFrom, CascadesFrom: a.sinkState.cascadesFrom}
	a.stored = record.Append([]byte(lastWriteTag), &last)
}

// resumeSink returns the position in a transactional sink. It can be one batch ahead of the cluster's after a crash,
// and behind it after a restore.
func (a *attempt) resumeSink(ctx context.Context, position []byte) ([]byte, error) {
	sink, ok := a.sink.(connector.TransactionalSink)
	if !ok {
		return position, nil
	}
	stored, err := sink.Resume(ctx)
	if err != nil {
		return nil, fmt.Errorf("sink: %w", err)
	}
	a.sinkState.target = targetOf(&a.env.Task.Spec.Sink)
	last := parseLastWrite(a.stored)
	if stored == nil {
		return position, a.acceptNewTarget(ctx, last, position)
	}

	mark, err := parseMark(stored)
	if err != nil {
		return nil, err
	}
	ahead := mark.Batch > a.committed
	if !ahead && (mark.Batch < last.Batch || (a.queue == nil && !bytes.Equal(mark.Position, position))) {
		a.sinkState.mark = stored
		if !canReplay(&a.env.Task.Spec.Source) {
			return position, a.lostWrites(ctx, position, "lacks the last batches, which the source cannot repeat")
		}
		a.sinkState.behind = true
		a.env.Warn(errors.New("the sink's database lacks the last batches, as after a restore or a failover, so the source goes back to them"))
		return mark.Position, nil
	}

	a.noteMark(stored, mark.Batch)
	switch {
	case ahead:
		missed := api.CommitRequest{Counts: mark.Counts}
		if a.queue == nil {
			missed.Position = mark.Position
		}
		err = a.commit(ctx, missed)
	case parseLastWrite(a.stored) != last: // after an upgrade or a change of the URL, the next batch may be far off
		err = a.commit(ctx, api.CommitRequest{})
	}
	return mark.Position, err
}

// acceptNewTarget lets a database without a position start at the cluster's, unless the pipeline has written to one before.
// A restore may have another address than the original.
func (a *attempt) acceptNewTarget(ctx context.Context, last lastWrite, position []byte) error {
	if last.Target != 0 {
		return a.lostWrites(ctx, position, "has lost the pipeline's position, or never had it")
	}
	if a.committed > 0 {
		a.env.Warn(fmt.Errorf("the sink's database has no position of this pipeline, so it gets only the records from now on; "+
			"to start over, run `nekoq pipeline reset %s`", a.lease.Pipeline))
	}
	return nil
}

// canReplay reports whether a source that goes back would notice that records are gone. A queue has dropped them,
// files may have been removed, and a plug-in was told that it can forget them.
func canReplay(s *api.Source) bool { return s.Database() != nil || s.Kafka != nil }

// openSource opens the source at the sink's position. If that is behind and out of reach, it tries the cluster's.
func (a *attempt) openSource(ctx context.Context, driver connector.SourceDriver, position, committed []byte) error {
	opened, err := driver.Open(ctx, a.env, position)
	tooOld := connector.IsPermanent(err) && a.sinkState.behind
	if tooOld {
		opened, err = driver.Open(ctx, a.env, committed)
	}
	if err != nil {
		return fmt.Errorf("source: %w", err)
	}

	a.source = opened
	if tooOld {
		return a.lostWrites(ctx, committed, "lacks the last batches, which the source cannot repeat")
	}
	return nil
}

// lostWrites fails unless the pipeline accepts the loss. Then the sink gets the cluster's position, which ends the finding.
func (a *attempt) lostWrites(ctx context.Context, position []byte, finding string) error {
	if err := a.env.Doubt(api.AcceptRestoredTarget, fmt.Errorf(
		"sink: the database %s; it was restored, failed over or replaced. "+
			"Bring back a current one and restart the pipeline, or start over with `nekoq pipeline reset %s`", finding, a.lease.Pipeline)); err != nil {
		return connector.Permanent(err)
	}

	a.noteMark(record.Encode(&mark{Batch: a.committed, Position: position}), a.committed)
	_, err := a.sink.Write(ctx, connector.Batch{Position: a.sinkState.mark})
	return err
}

// nextBatch returns nil after the last batch. While it waits, it checks a transactional sink by storing its mark again.
func (a *attempt) nextBatch(batches <-chan *batch) (*batch, error) {
	if a.sinkState.mark == nil {
		return <-batches, nil
	}
	for {
		select {
		case b := <-batches:
			return b, nil
		case <-time.After(idleCheckInterval):
		}

		if _, err := a.sink.Write(a.reading, connector.Batch{Position: a.sinkState.mark}); isFinal(err) {
			return nil, fmt.Errorf("sink: %w", err)
		} else if err != nil && a.reading.Err() == nil {
			a.status.noteError(fmt.Errorf("sink: %w", err))
		}
	}
}
