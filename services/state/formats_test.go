package state_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/watch"
)

func TestFormats(t *testing.T) {
	const kindAsk, kindTell command.Kind = 0x3000, 0x3001
	register := func(reg *state.Registry) {
		reg.Handle(kindAsk, "ask", 1, func(_ *state.Tx, cmd *command.Command) ([]byte, error) {
			switch string(cmd.Payload) {
			case "yes":
				return []byte("answer"), nil
			case "no":
				return nil, errs.New(errs.Conflict, "not now").With(errs.Detail{Field: "f", Value: "v", Limit: "l", Help: "h"})
			}
			return nil, errs.Damaged("ask", "%q is truncated or has trailing bytes", cmd.Payload)
		})
		reg.Unaudited("it changes nothing", kindAsk)
		reg.Handle(kindTell, "tell", 1, func(tx *state.Tx, _ *command.Command) ([]byte, error) {
			tx.Emit(watch.TopicKV, nil, nil)
			return []byte("told"), nil
		})
	}
	sample := func(c command.Command) formats.Command { return formats.Command{Kind: c.Kind, Payload: c.Payload} }
	request := func(seq uint64) command.RequestID { return command.RequestID{Session: 1, Seq: seq, Acked: 1} }
	key := &command.IdempotencyKey{User: [8]byte{1}, Name: [16]byte{2}, Request: [16]byte{3}}
	var skipped command.Command
	require.NoError(t, command.ParseBatch(state.Skipped(7, []byte("entry")), func(c *command.Command) error {
		skipped = *c
		return nil
	}))

	formats.Check(t, register, []formats.Command{
		sample(state.OpenSession(0)),
		{Kind: kindAsk, Payload: []byte("yes"), RequestID: request(1)},
		{Kind: kindAsk, Payload: []byte("no"), RequestID: request(2), Refused: true},
		sample(state.CloseSession(1)),
		sample(state.OpenSession(0)),
		sample(state.ExpireSessions(time.Unix(1_800_000_006, 0))),
		sample(state.SetClusterVersion(1)),
		sample(state.CheckContent([]byte("\x00\x01key"), 7)), // from a row of table 1
		{Kind: state.KindSteps, Payload: state.Steps([]state.Step{{Kind: kindAsk, Payload: []byte("yes")}, {Kind: kindAsk, Payload: []byte("yes")}})},
		sample(state.Restored(time.Unix(1_800_000_000, 0), 1000)),
		sample(skipped),
		sample(state.SetClusterVersion(2)),
		sample(state.Idempotent(command.Command{Kind: kindTell, RequestID: command.RequestID{Key: key}})),
		sample(state.KeepResponse(key, []byte("response"), false)),
		sample(state.ExpireResponses(time.Unix(1_900_000_000, 0), 1)),
		sample(state.SetClusterVersion(clusterversion.CreateOnly)),
		{Kind: state.KindAbsent, Payload: record.Encode(&state.Absent{{Table: 1, Key: []byte("key"), Noun: "noun", Name: "name", Obsolete: []byte("old")}})},
		sample(state.ClockTick(time.Minute)),
		sample(state.ClockBack()),
		sample(state.SetSite(state.SiteActive, state.SiteHandedOver)),
		sample(state.SetSite(state.SiteHandedOver, state.SiteActive)),
		{Kind: state.KindBatch, Payload: state.Steps([]state.Step{{Kind: kindAsk, Payload: []byte("yes")}})},
	})
}
