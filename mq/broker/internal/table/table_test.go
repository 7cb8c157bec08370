package table

import (
	"testing"
	"time"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

func TestReplay(t *testing.T) {
	log := []command.Command{state.SetClusterVersion(4)}
	for i := range 40 {
		rows := map[string]*Stream{"orders": {Servers: []string{"n1"}, Sequence: uint64(i)}, "scans": nil}
		if i%3 > 0 {
			rows["scans"] = &Stream{Created: int64(i), Keep: 3}
		}
		log = append(log, command.Command{Kind: KindRecord, Time: int64(i), Payload: record.Encode(&Changes{rows})})
	}
	replay.Check(t, Register, log)
}

func TestFormats(t *testing.T) {
	row := &Stream{Created: 5, Store: "c1", Servers: []string{"n1", "n2~9"}, Sequence: 64, Keep: 3, Lost: 7}
	formats.Check(t, Register, []formats.Command{
		{Kind: state.KindRestored, Payload: state.Restored(time.Unix(1, 0), 1).Payload}, // an empty state does not audit its version
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(4).Payload},
		{Kind: KindRecord, Payload: record.Encode(&Changes{map[string]*Stream{"orders": row, "scans": {}}})},
		{Kind: KindRecord, Payload: record.Encode(&Changes{map[string]*Stream{"scans": nil}})},
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(5).Payload},
		{Kind: KindRecord, Payload: record.Encode(&Changes{map[string]*Stream{"events": {IsLog: true}, "scans": {}}})},
	})
}
