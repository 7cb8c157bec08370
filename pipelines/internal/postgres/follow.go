package postgres

import (
	"context"
	"errors"
	"time"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

// The server sends each row by itself, and is slower than this reader. While it has a backlog, waking
// for every row would cost more than decoding it, so the reader lets rows gather in the socket.
const (
	gatherTime  = time.Millisecond
	gatherBytes = 32 << 10 // a read of this size needs no pause after it

	// maxLinger limits how long a batch waits for rows that are known to be on their way.
	maxLinger = 10 * time.Millisecond
)

// changeBatch is a batch under construction.
type changeBatch struct {
	records    []connector.Record
	maxRecords int
	size       int
	oldest     time.Time // commit time of the first record
}

// follower cuts a stream's changes into batches.
type follower struct {
	stream  *stream
	decoder *decoder

	capacity int   // the last batch's number of records
	err      error // ends the stream, once the records before it are returned
}

// read returns the next changes, or none if there are none within a time.
func (f *follower) read(ctx context.Context, patience time.Duration) (changeBatch, error) {
	defer f.stream.interruptOn(ctx)()

	batch := changeBatch{records: make([]connector.Record, 0, f.capacity), maxRecords: f.decoder.db.env.MaxRecords()}
	err := f.fill(ctx, &batch, patience)
	if err != nil && len(batch.records) == 0 {
		return changeBatch{}, err
	}
	f.capacity = len(batch.records)
	return batch, nil
}

func (f *follower) fill(ctx context.Context, batch *changeBatch, patience time.Duration) error {
	began, waited := time.Now(), false
	var deadline time.Time // for a batch with records
	for f.err == nil {
		if f.decoder.drain(batch) {
			return nil
		}
		message, err := f.stream.receive()
		if err == nil {
			f.err = f.decoder.decode(ctx, message)
			continue
		}
		if !errors.Is(err, errDrained) {
			f.err = err
			break
		}

		now := time.Now()
		var limit time.Duration
		if len(batch.records) > 0 {
			if deadline.IsZero() {
				deadline = now.Add(maxLinger)
			}
			if limit = deadline.Sub(now); limit <= 0 || (!f.decoder.inTransaction && !f.decoder.backlog) {
				return nil
			}
		} else if limit = patience - now.Sub(began); limit <= 0 && waited {
			return nil
		}

		if f.decoder.backlog && f.stream.received < gatherBytes {
			time.Sleep(gatherTime)
		}
		if err := f.stream.wait(ctx, max(limit, gatherTime)); err != nil {
			return err
		}
		waited = true
	}
	return f.err
}

// full reports whether the batch has no room for more records. An empty batch takes any number.
func (b *changeBatch) full(more int) bool {
	return len(b.records) > 0 && (len(b.records)+more > b.maxRecords || b.size >= api.MaxBatchBytes)
}
