package table

import (
	"testing"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

// Samples are only ever appended.
func samples() []formats.Command {
	session, upgrade := state.OpenSession(0), state.SetClusterVersion(clusterversion.Traces)
	return []formats.Command{
		{Kind: session.Kind, Payload: session.Payload}, // on an empty state the upgrade would not be audited
		{Kind: upgrade.Kind, Payload: upgrade.Payload},
		{Kind: KindSet, Payload: record.Encode(&Rate{Rate: 0.5})},
		{Kind: KindSet, Payload: record.Encode(&Rate{Service: "shop", Rate: 0.01})},
		{Kind: KindDelete, Payload: record.Encode(&Ref{Service: "shop"})},
		{Kind: KindDelete, Payload: record.Encode(&Ref{Service: "shop"})},
	}
}

func TestFormats(t *testing.T) { formats.Check(t, Register, samples()) }

func TestReplay(t *testing.T) {
	var commands []command.Command
	for _, s := range samples() {
		commands = append(commands, command.Command{Kind: s.Kind, Payload: s.Payload})
	}
	replay.Check(t, Register, commands)
}
