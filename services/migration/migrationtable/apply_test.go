package migrationtable

import (
	"testing"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

// samples is an aborted migration that begins at the given store revision.
func samples(token uint64) []formats.Command {
	update := func(batch uint64, phase string, objects ...Object) formats.Command {
		return formats.Command{Kind: KindUpdate, Payload: record.Encode(&Update{Fence{Etcd, token, batch, "17"}, phase, objects})}
	}

	session := state.OpenSession(0)
	return []formats.Command{
		{Kind: session.Kind, Payload: session.Payload}, // on an empty state the upgrade would not be audited
		{Kind: state.KindClusterVersion, Payload: state.SetClusterVersion(clusterversion.Migrations).Payload},
		{Kind: KindBegin, Payload: record.Encode(&Begin{Etcd, "cdf818194e3a8c32", "http://etcd1:2379"})},
		update(1, Frozen, Object{Type: "user", Name: "ann", Data: []byte("x")}, Object{Type: "alarm", Name: "1"}),
		update(3, Copying, Object{Type: "alarm", Name: "1", Deleted: true}),
		update(4, Aborting),
		{Kind: KindDelete, Payload: record.Encode(&Delete{Etcd, token})},
	}
}

func TestFormats(t *testing.T) { formats.Check(t, Register, samples(2)) }

func TestReplay(t *testing.T) {
	var log []command.Command
	for token := range uint64(3) { // two of them are stale
		for i, s := range samples(2 + token) {
			log = append(log, command.Command{Kind: s.Kind, Time: int64(i), Payload: s.Payload})
		}
	}
	replay.Check(t, Register, log)
}
