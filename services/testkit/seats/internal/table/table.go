// Package table holds the replicated state of the seats service: its table, its command and the applier.
// Only package seats imports it.
package table

import (
	"strconv"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The IDs of the service's table, command and event topic. Test services use the end of each range.
const (
	Seats    state.TableID = 0x0fe0             // key: row, 0x00, seat number (one byte); value: Seat
	KindBook command.Kind  = 0x7fe0             // payload: Book; result: Seat
	Topic                  = watch.Topic(Seats) // an event's key is the row
)

// SeatsInRow is a constant because the applier reads it. A setting could differ between nodes, and their
// states would diverge.
const SeatsInRow = 20

// Seat is a record of the table Seats.
type Seat struct {
	Number   uint64
	Name     string
	Revision uint64 // the revision of the booking
}

// Fields defines the record's encoding.
func (s *Seat) Fields(c *record.Codec) {
	c.Uint(&s.Number)
	c.String(&s.Name)
	c.Uint(&s.Revision)
}

// Book is the payload of KindBook, which books the first free seat of a row.
type Book struct{ Row, Name string }

// Fields defines the payload's encoding.
func (b *Book) Fields(c *record.Codec) {
	c.String(&b.Row)
	c.String(&b.Name)
}

// Register declares the table and the applier.
func Register(reg *state.Registry) {
	reg.Table(Seats, "seats")
	reg.Handle(KindBook, "seat_book", 1, applyBook)
	reg.Audited(KindBook)
}

func applyBook(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	p, err := record.Decode[Book](cmd.Payload)
	if err != nil {
		return nil, err
	}

	number := byte(1)
	for ; ; number++ {
		if number > SeatsInRow {
			return nil, errs.New(errs.Exhausted, "row: all %d seats of row %q are booked; book in another row", SeatsInRow, p.Row).
				With(errs.Detail{Field: "row", Value: p.Row, Limit: strconv.Itoa(SeatsInRow)})
		}
		if _, booked := tx.Get(Seats, append(prefix(p.Row), number)); !booked {
			break
		}
	}

	seat := record.Encode(&Seat{Number: uint64(number), Name: p.Name, Revision: tx.Next()})
	tx.Put(Seats, append(prefix(p.Row), number), seat)
	tx.Emit(Topic, []byte(p.Row), nil)
	tx.Note(state.Note{Kind: "seat", Name: append([]byte(p.Row+"/"), strconv.Itoa(int(number))...), Action: "book"})
	return seat, nil
}

func prefix(row string) []byte { return append([]byte(row), 0) }

// Scan calls fn for the booked seats of a row in ascending order, until fn returns false. from is the
// first seat number as one byte, or nil for the whole row.
func Scan(r state.Reader, row string, from []byte, fn func(Seat) bool) (err error) {
	r.Scan(Seats, append(prefix(row), from...), append([]byte(row), 1), func(_, stored []byte) bool {
		var seat Seat
		seat, err = record.Decode[Seat](stored)
		return err == nil && fn(seat)
	})
	return err
}
