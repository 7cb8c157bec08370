// Package seats books the seats of a theatre. It is the example of "Write a service" in
// docs/architecture.md, and no part of the program: a test hands it to a node
// (server/seats_test.go).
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

// Register declares the table and the command of seats.
func Register(reg *state.Registry) { table.Register(reg) }

// Service is the seats as one node serves them.
type Service struct {
	replica replica.Replica
	events  watch.Source
}

// New makes the service.
func New(r replica.Replica, events watch.Source) *Service { return &Service{r, events} }

// Operations gives what seats can do, for the doors.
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
	return shown(seat), nil
}

// List gives a page of the booked seats of a row.
func (s *Service) List(ctx context.Context, r *api.ListRequest) (*api.SeatList, error) {
	page := &api.SeatList{Seats: []api.Seat{}}
	err := s.scan(ctx, replica.Linearizable, r.Row, r.Cursor(), func(seat table.Seat) bool {
		if r.IsFull(len(page.Seats)) {
			page.GoOnAt([]byte{byte(seat.Number)})
			return false
		}
		page.Seats = append(page.Seats, *shown(seat))
		return true
	})
	return page, err
}

// scan is table.Scan over a view of its own.
func (s *Service) scan(ctx context.Context, c replica.Consistency, row string, from []byte, fn func(table.Seat) bool) error {
	view, _, err := s.replica.View(ctx, c)
	if err != nil {
		return err
	}
	defer view.Release()
	return table.Scan(view, row, from, fn)
}

// Watch gives the bookings of a row one after the other, and then those to come.
func (s *Service) Watch(_ context.Context, r *api.WatchRequest) (operation.Source[api.Seat], error) {
	news := watch.Follow(s.events, watch.Filter{Topic: table.Topic, Start: []byte(r.Row)}, 1)
	return &bookings{service: s, news: news, row: r.Row, last: r.Revision}, nil
}

// bookings reads the state, which has every booking. Events only tell it when to read
// again, so a slow reader misses none.
type bookings struct {
	service *Service
	news    *watch.Follower
	row     string
	last    uint64 // revision of the last booking that the reader has
}

// Next waits for the next booking.
func (b *bookings) Next(ctx context.Context) (*api.Seat, error) {
	return longpoll.Until(ctx, func(ctx context.Context) (*api.Seat, longpoll.Wait, error) {
		var next *api.Seat
		err := b.service.scan(ctx, replica.Stale, b.row, nil, func(seat table.Seat) bool {
			if seat.Revision > b.last {
				next, b.last = shown(seat), seat.Revision
			}
			return next == nil
		})
		if next != nil || err != nil {
			return next, nil, err
		}
		return nil, longpoll.Event(b.news), nil
	})
}

// Close ends the watch.
func (b *bookings) Close() { b.news.Close() }

func shown(s table.Seat) *api.Seat {
	return &api.Seat{Number: s.Number, Name: s.Name, Revision: s.Revision}
}
