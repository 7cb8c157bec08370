package table

import (
	"testing"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

// The same log produces the same state, however it is replayed. The commands fill one row.
func TestReplay(t *testing.T) {
	var log []command.Command
	for i := range 3 * SeatsInRow {
		row := []string{"A", "A", "B"}[i%3]
		log = append(log, command.Command{Kind: KindBook, Time: int64(i), Actor: "test:ann", Payload: record.Encode(&Book{Row: row, Name: "Ann"})})
	}
	replay.Check(t, Register, log)
}

func TestFormats(t *testing.T) {
	formats.Check(t, Register, []formats.Command{
		{Kind: KindBook, Payload: record.Encode(&Book{Row: "A", Name: "Ann"})},
		{Kind: KindBook, Payload: record.Encode(&Book{Row: "A", Name: "Bob"})},
	})
}
