package connect

import (
	"context"
	"errors"
	"time"

	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/quota"
)

// A source whose Read takes longer than idleReadTime counts as idle, and loses its reservation. One that
// repeats a dropped batch is known to have records, and gets rereadTime.
const idleReadTime, rereadTime = time.Second, time.Minute

var errNoRoom = errors.New("other pipelines hold the runtime's memory for the batches of sources")

// forecast is what a task knows about its next batch. It outlasts an attempt.
type forecast struct {
	bytes   int
	dropped bool // the batch has been read before
}

// admit returns the next batch of any source, within the runtime's budget.
//
// The size of a batch is only known after the read, so a task reserves that of its previous one, and nothing
// while it is idle. A larger batch that finds no room is dropped, and read again once there is. A queue takes
// it back; any other source must be opened again at the committed position, which errNoRoom asks for.
func (a *attempt) admit(ctx context.Context) (connector.Batch, *quota.Reservation, error) {
	for {
		reservation, err := a.reserve(ctx)
		if err != nil {
			return connector.Batch{}, nil, err
		}
		in, err := a.readInto(ctx, reservation)
		if err == nil {
			return in, reservation, nil
		}
		reservation.Release()

		switch {
		case errors.Is(err, errQueueIdle):
			a.next, err = forecast{}, nil
		case errors.Is(err, errNoRoom) && a.queue != nil:
			err = a.queue.unread(ctx)
		}
		if err != nil {
			return connector.Batch{}, nil, err
		}
	}
}

// reserve waits for room for the next batch. The task is pending while its whole pipeline gets none.
func (a *attempt) reserve(ctx context.Context) (*quota.Reservation, error) {
	defer a.status.setStarved(false)
	for {
		wait, cancel := context.WithTimeout(ctx, memoryWaitTime)
		reservation, err := a.runtime.input.Reserve(wait, a.lease.Pipeline, a.next.bytes)
		cancel()
		if err == nil || ctx.Err() != nil {
			return reservation, err
		}
		a.status.setStarved(!a.runtime.input.Holds(a.lease.Pipeline))
	}
}

// readInto reads a batch, and resizes the reservation to it.
func (a *attempt) readInto(ctx context.Context, reservation *quota.Reservation) (connector.Batch, error) {
	in, err := a.readOrIdle(ctx, reservation)
	if err != nil {
		return connector.Batch{}, err
	}

	size := footprint(in.Records)
	if !reservation.Resize(size) {
		a.next = forecast{bytes: size, dropped: true}
		return connector.Batch{}, errNoRoom
	}
	if size > 0 { // a mere position, such as the starting one, says nothing about the records after it
		a.next = forecast{bytes: size}
	}
	return in, nil
}

// readOrIdle calls Read, and releases the reservation if the source turns out to be idle.
func (a *attempt) readOrIdle(ctx context.Context, reservation *quota.Reservation) (connector.Batch, error) {
	if a.queue != nil { // it says so itself
		return a.queue.Read(ctx)
	}

	timeout, released := idleReadTime, make(chan struct{})
	if a.next.dropped {
		timeout = rereadTime
	}
	idle := time.AfterFunc(timeout, func() {
		reservation.Release()
		close(released)
	})

	in, err := a.source.Read(ctx) // after a panic, the timer still releases the reservation
	if !idle.Stop() {
		<-released
		a.next = forecast{}
	}
	return in, err
}

func footprint(records []connector.Record) (bytes int) {
	for i := range records {
		bytes += quota.Footprint(1, len(records[i].Headers), records[i].Size())
	}
	return bytes
}
