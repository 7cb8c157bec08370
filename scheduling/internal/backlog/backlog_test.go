package backlog

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/scheduling/internal/table"
)

// model is a backlog without its indexes.
type model struct {
	needs  map[Run]Needs
	gates  map[Needs]Gate
	asleep map[Gate]bool
}

func (m *model) remove(key table.RunKey) {
	for run := range m.needs {
		if run.Key == key {
			delete(m.needs, run)
		}
	}
}

func (m *model) block(run Run, needs Needs, at Gate) {
	m.remove(run.Key)
	m.needs[run] = needs
	m.park(needs, at)
}

func (m *model) park(needs Needs, at Gate) {
	m.gates[needs] = at
	m.asleep[at] = at.Kind != None
}

func (m *model) reset(selects func(Run, Needs) bool) {
	for run, needs := range m.needs {
		if selects(run, needs) {
			m.needs[run] = Needs{}
		}
	}
}

func (m *model) oldest(now uint64) (oldest Run, ok bool) {
	for run, needs := range m.needs {
		isOffered := !m.asleep[m.gates[needs]] && run.NotBefore <= now
		if isOffered && (!ok || run.isOlder(oldest)) {
			oldest, ok = run, true
		}
	}
	return oldest, ok
}

func TestBacklogMatchesItsModel(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	names := []string{"a", "b", "c"}
	b := New()
	m := &model{needs: map[Run]Needs{}, gates: map[Needs]Gate{}, asleep: map[Gate]bool{}}

	for range 20_000 {
		run := Run{Key: table.RunKey{Job: random.Uint32N(5), Run: random.Uint64N(8)}, NotBefore: random.Uint64N(10)}
		gate := Gate{Kind: Limit, Name: names[random.IntN(3)]}
		needs := Needs{Limits: names[random.IntN(3)], Pin: random.Uint64N(2)}

		switch random.IntN(10) {
		case 0:
			b.Add(run)
			m.block(run, Needs{}, Gate{})
		case 1, 2, 3:
			b.Block(run, needs, gate)
			m.block(run, needs, gate)
		case 4:
			b.Remove(run.Key)
			m.remove(run.Key)
		case 5, 6:
			b.Wake(gate.Name)
			m.asleep[gate] = false
		case 7:
			b.ResetJob(run.Key.Job)
			m.reset(func(r Run, _ Needs) bool { return r.Key.Job == run.Key.Job })
		case 8:
			b.ResetPinned(1)
			m.reset(func(_ Run, n Needs) bool { return n.Pin == 1 })
		case 9:
			if b.queues[needs.Pin][needs] != nil {
				b.Park(needs, gate)
				m.park(needs, gate)
			}
		}

		want, wantOK := m.oldest(7)
		got, gotNeeds, _, ok := b.Oldest(7)
		require.Equal(t, wantOK, ok)
		if ok {
			require.Equal(t, want, got)
			require.Equal(t, m.needs[want], gotNeeds)
		}
		require.Equal(t, len(m.needs), b.Len())
	}

	for run := range m.needs {
		b.Remove(run.Key)
	}
	require.Empty(t, b.queues)
	require.Empty(t, b.groups)
	require.Zero(t, b.awake.Len())
}
