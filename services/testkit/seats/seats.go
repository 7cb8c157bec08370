// Package seats books the seats of a theatre. It is the example that README.md ("Write a service")
// explains. It is not part of the binary: only server/seats_test.go adds it to a node.
//
// A Service is safe for concurrent use.
package seats

import (
	"context"
	"strings"

	"nekoq/internal/longpoll"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/seats/api"
	"nekoq/services/testkit/seats/internal/table"
	"nekoq/services/watch"
)

// Register adds the service's table and command to reg.
func Register(reg *state.Registry) { table.Register(reg) }

// Service implements the operations on one node.
type Service struct {
	replica replica.Replica
	events  watch.Source
}

// New returns a service that stores its bookings through r.
func New(r replica.Replica, events watch.Source) *Service { return &Service{r, events} }

// Operations binds the declared operations to their handlers, for the listeners to serve.
func (s *Service) Operations() []*operation.Operation {
	return []*operation.Operation{api.Book.Do(s.Book), api.List.Do(s.List), api.Watch.Open(s.Watch)}
}

// Book books the first free seat of a row.
func (s *Service) Book(ctx context.Context, r *api.BookRequest) (*api.Seat, error) {
	if r.Row == "" || len(r.Row) > 8 || strings.Trim(r.Row, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return nil, errs.Invalid("row", r.Row, "1 to 8 capital letters")
	}
	if r.Name == "" || len(r.Name) > 100 {
		return nil, errs.Invalid("name", r.Name, "1 to 100 bytes")
	}

	seat, _, err := replica.SubmitFor[table.Seat](ctx, s.replica, table.KindBook, &table.Book{Row: r.Row, Name: r.Name})
	if err != nil {
		return nil, err
	}
	return toAPISeat(seat), nil
}

// List returns a page of the booked seats of a row.
func (s *Service) List(ctx context.Context, r *api.ListRequest) (*api.SeatList, error) {
	page := &api.SeatList{Seats: []api.Seat{}}
	err := s.scan(ctx, replica.Linearizable, r.Row, r.Cursor(), func(seat table.Seat) bool {
		if r.IsFull(len(page.Seats)) {
			page.GoOnAt([]byte{byte(seat.Number)})
			return false
		}
		page.Seats = append(page.Seats, *toAPISeat(seat))
		return true
	})
	return page, err
}

// scan runs table.Scan on a new view with the consistency c.
func (s *Service) scan(ctx context.Context, c replica.Consistency, row string, from []byte, fn func(table.Seat) bool) error {
	view, _, err := s.replica.View(ctx, c)
	if err != nil {
		return err
	}
	defer view.Release()
	return table.Scan(view, row, from, fn)
}

// Watch streams the bookings of a row after the requested revision: first the existing ones, and then new
// ones as they are made.
func (s *Service) Watch(_ context.Context, r *api.WatchRequest) (operation.Source[api.Seat], error) {
	follower := watch.Follow(s.events, watch.Filter{Topic: table.Topic, Start: []byte(r.Row)}, 1)
	return &bookingStream{service: s, follower: follower, row: r.Row, lastRevision: r.Revision}, nil
}

// bookingStream reads bookings from the state. It uses events only as a signal to read again, so a slow
// reader misses no booking.
type bookingStream struct {
	service      *Service
	follower     *watch.Follower
	row          string
	lastRevision uint64 // the revision of the last booking delivered
}

// Next waits for the next booking.
func (b *bookingStream) Next(ctx context.Context) (*api.Seat, error) {
	return longpoll.Until(ctx, func(ctx context.Context) (*api.Seat, longpoll.Wait, error) {
		var next *api.Seat
		err := b.service.scan(ctx, replica.Stale, b.row, nil, func(seat table.Seat) bool {
			if seat.Revision > b.lastRevision {
				next, b.lastRevision = toAPISeat(seat), seat.Revision
			}
			return next == nil
		})
		if next != nil || err != nil {
			return next, nil, err
		}
		return nil, longpoll.Event(b.follower), nil
	})
}

// Close ends the watch.
func (b *bookingStream) Close() { b.follower.Close() }

func toAPISeat(s table.Seat) *api.Seat {
	return &api.Seat{Number: s.Number, Name: s.Name, Revision: s.Revision}
}
