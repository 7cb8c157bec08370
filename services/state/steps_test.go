package state

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
)

func stepsOf(cmds ...command.Command) command.Command {
	steps := make([]Step, len(cmds))
	for i, c := range cmds {
		steps[i] = Step{c.Kind, c.Payload}
	}
	return command.Command{Kind: KindSteps, Payload: Steps(steps)}
}

// Steps take effect atomically, each with its own revision. A rejected step, even one that has written,
// undoes the rows and events of the earlier steps. TestModel mixes steps with all other operations, and
// replay.Check covers the commands of every service.
func TestSteps(t *testing.T) {
	modes(t, func(t *testing.T, mode Mode) {
		var events hub
		f := open(t, Options{Mode: mode, Events: &events})

		r := f.apply(stepsOf(put("a", "1"), put("b", "2"), command.Command{Kind: kindNothing}))[0]
		require.Nil(t, r.Err)
		require.True(t, r.Changed)
		require.Equal(t, uint64(2), r.Revision)
		results, err := StepResults(r.Data)
		require.NoError(t, err)
		require.Len(t, results, 3)
		require.Equal(t, StepResult{Revision: 1, Changed: true, Data: results[0].Data}, results[0])
		require.Equal(t, StepResult{Revision: 2}, results[2])

		told := len(events.events)
		for _, last := range []command.Kind{kindReject, kindDirty} {
			r = f.apply(stepsOf(put("a", "other"), del("b"), put("c", "3"), command.Command{Kind: kindEmit}, command.Command{Kind: last}))[0]
			require.NotNil(t, r.Err)
			require.Contains(t, r.Err.Error(), "step 5: ")
			require.False(t, r.Changed)
			require.Equal(t, uint64(2), r.Revision)
			require.Equal(t, map[string]string{"a": "1", "b": "2"}, f.rows())
			require.Len(t, events.events, told)
		}
		require.Equal(t, uint64(3), f.apply(put("c", "3"))[0].Revision)

		_, err = f.try(stepsOf(OpenSession(0)))
		require.ErrorContains(t, err, "cannot be a transaction step")
	})
}
