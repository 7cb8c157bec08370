package nats

import (
	"io"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"nekoq/internal/natsserver"
)

func TestFiringsHideNoLoss(t *testing.T) {
	type messages []natsserver.Entry
	plain := natsserver.Entry{Sequence: 1, Subject: "other"}
	schedule := natsserver.Entry{Sequence: 2, Subject: "plan", Header: []byte("NATS/1.0\r\nNats-Schedule: @at 2030-01-01T00:00:00Z\r\n\r\n")}
	firing := natsserver.Entry{Sequence: 3, Subject: "due", Header: []byte("NATS/1.0\r\nNats-Scheduler: plan\r\n\r\n")}
	late := natsserver.Entry{Sequence: 3, Subject: "due"}

	snapshotOf := func(list messages) *snapshot {
		snap, err := spool("S", func(out io.Writer) error {
			w := natsserver.NewSnapshotWriter(out)
			require.NoError(t, w.WriteState(server.StreamState{Msgs: uint64(len(list)), FirstSeq: 1, LastSeq: 3}))
			for _, msg := range list {
				require.NoError(t, w.Write(&msg))
			}
			return w.Close()
		})
		require.NoError(t, err)
		t.Cleanup(snap.close)
		return snap
	}

	for name, c := range map[string]struct {
		source, copied messages
		want           []difference
	}{
		"fired at the source": {messages{plain, firing}, messages{plain, schedule}, nil},
		"fired in the copy":   {messages{plain, schedule}, messages{plain, firing}, nil},
		"lost schedule":       {messages{plain, firing}, messages{plain}, []difference{{missingInCopy, 3, 3}}},
		"lost message":        {messages{plain, firing}, messages{firing}, []difference{{missingInCopy, 1, 1}}},
		"late publish":        {messages{schedule, late}, messages{firing}, []difference{{missingInCopy, 3, 3}}},
	} {
		got, err := compareSnapshots(move{stream: &stream{}, mayFire: true, record: &copyRecord{Last: 2}}, snapshotOf(c.source), snapshotOf(c.copied))
		require.NoError(t, err, name)
		require.Equal(t, c.want, got, name)
	}
}
