package table

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/meter"
	"nekoq/services/testkit/replay"
	"nekoq/traces/api"
)

// Samples are only ever appended.
func samples() []formats.Command {
	session, upgrade := state.OpenSession(0), state.SetClusterVersion(clusterversion.Traces)
	shares := state.SetClusterVersion(clusterversion.LimitShares)
	return []formats.Command{
		{Kind: session.Kind, Payload: session.Payload}, // on an empty state the upgrade would not be audited
		{Kind: upgrade.Kind, Payload: upgrade.Payload},
		{Kind: KindSet, Payload: record.Encode(&Rate{Rate: 0.5})},
		{Kind: KindSet, Payload: record.Encode(&Rate{Service: "shop", Rate: 0.01})},
		{Kind: KindDelete, Payload: record.Encode(&Ref{Service: "shop"})},
		{Kind: KindDelete, Payload: record.Encode(&Ref{Service: "shop"})},
		{Kind: shares.Kind, Payload: shares.Payload},
		{Kind: KindSet, Payload: record.Encode(&Rate{Service: "pay", Rate: 0.1})},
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

func TestRatesAreSharedByCreator(t *testing.T) {
	m := meter.Open(t, Register, Rates)
	set := func(user, service string) error {
		applied, _ := m.Applied()
		cmd := command.Command{Kind: KindSet, Actor: "http:" + user, Payload: record.Encode(&Rate{Service: service})}
		results, err := m.ApplyEntry(applied+1, 1, command.AppendBatch(nil, []command.Command{cmd}))
		require.NoError(t, err)
		return results[0].Err
	}

	m.Upgrade()
	for i := range api.MaxServices {
		require.NoError(t, set("shop", strconv.Itoa(i)))
	}
	require.ErrorContains(t, set("shop", "more"), "user shop has 1,000 of 1,000")
	require.NoError(t, set("shop", "0"))
	require.NoError(t, set("pay", "pay"))
}
