// Package api declares the operations of the seats service, with their requests and responses. The server
// and the Go client share it.
package api

import (
	"nekoq/services/auth"
	"nekoq/services/operation"
)

// The operations.
var (
	Book = operation.Call[BookRequest, Seat]{
		Name: "seats.book", Method: 0x0e00, Effect: operation.Write, Status: 201,
		Route: "POST /v1/seats/{row}/book", Summary: "Book the first free seat of a row",
		Needs: func(r *BookRequest) []auth.Demand { return on(auth.Write, r.Row) },
	}
	List = operation.Call[ListRequest, SeatList]{
		Name: "seats.list", Method: 0x0e01,
		Route: "GET /v1/seats/{row}", Summary: "List the booked seats of a row",
		Needs: func(r *ListRequest) []auth.Demand { return on(auth.Read, r.Row) },
	}
	Watch = operation.Stream[WatchRequest, Seat]{
		Name: "seats.watch", Method: 0x0e02,
		Route: "GET /v1/seats/{row}/bookings", Summary: "Watch the bookings of a row",
		Needs: func(r *WatchRequest) []auth.Demand { return on(auth.Watch, r.Row) },
	}
)

// on returns the permission required for an action on a row.
func on(a auth.Action, row string) []auth.Demand {
	return []auth.Demand{{Action: a, Resource: auth.Resource{Service: "seats", Kind: "row", Name: row}}}
}

// BookRequest is the request of Book.
type BookRequest struct {
	Row  string `json:"row" maxBytes:"8" doc:"Row: 1 to 8 capital letters."`
	Name string `json:"name" maxBytes:"100" doc:"For whom: 1 to 100 bytes."`
}

// Seat is a booked seat.
type Seat struct {
	Number   uint64 `json:"number" doc:"Number in the row, from 1."`
	Name     string `json:"name" doc:"For whom it is booked."`
	Revision uint64 `json:"revision" doc:"Store revision of the booking."`
}

// Event returns the ID and type of the booking's server-sent event. A browser that reconnects resumes
// after that revision.
func (s *Seat) Event() (revision uint64, kind string) { return s.Revision, "booked" }

// ListRequest is the request of List.
type ListRequest struct {
	operation.Page
	Row string `json:"row" maxBytes:"8" doc:"Row."`
}

// SeatList is one page of booked seats.
type SeatList struct {
	Seats []Seat `json:"seats" doc:"Booked seats in the order of their numbers."`
	operation.Next
}

// WatchRequest is the request of Watch.
type WatchRequest struct {
	Row      string `json:"row" maxBytes:"8" doc:"Row."`
	Revision uint64 `json:"revision,omitempty" doc:"That of the last booking which the caller has. Without it all bookings come."`
}
