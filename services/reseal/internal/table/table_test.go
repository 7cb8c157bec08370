package table

import (
	"testing"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

func renewal(rows ...Row) []byte { return record.Encode(&Renewal{Rows: rows, DoneKeyID: "0badcafe"}) }

// Only a row that is unchanged since it was read is replaced.
func TestReplay(t *testing.T) {
	renew := func(old string) []byte {
		return record.Encode(&Renewal{Rows: []Row{{Sealed, doneKey, RowHash([]byte(old)), []byte("new")}}})
	}
	out := replay.Check(t, Register, []command.Command{
		{Kind: KindRenew, Time: 1, Payload: renewal()}, {Kind: KindRenew, Time: 2, Payload: renew("another")}, {Kind: KindRenew, Time: 3, Payload: renew("0badcafe")},
	})
	for i, changed := range []bool{true, false, true} {
		if r := out.Results[i]; r.Err != nil || r.Changed != changed {
			t.Errorf("%d: %+v", i, r)
		}
	}
}

func TestFormats(t *testing.T) {
	formats.Check(t, func(reg *state.Registry) { Register(reg) }, []formats.Command{
		{Kind: KindRenew, Payload: renewal()},
		{Kind: KindRenew, Payload: renewal(Row{Sealed, doneKey, RowHash([]byte("0badcafe")), []byte("new")})},
	})
}
