package apps

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/services/command"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// checkTrackers compares what the leader has tracked with a scan of all hosts.
func (f *fixture) checkTrackers() {
	stored := func(p progress) progress {
		for traits, c := range p.classes {
			for _, m := range c.byName.Values() {
				require.True(f.t, traits == m.traits() && m == p.find(m.Name), "%s is in the wrong class", m.Name)
			}
		}
		members := sorted(p.all())
		p.members, p.classes, p.hookOverdue = map[string]*member{}, nil, false
		p.departed, p.strayHolds = append([]table.HostID{}, p.departed...), append([]table.HostID{}, p.strayHolds...)
		for _, m := range members {
			m = new(*m)
			m.awaited, m.awaitedSince, m.overdue = false, time.Time{}, false
			p.members[m.Name] = m
		}
		return p
	}

	f.read(func(view *state.View) {
		require.NoError(f.t, table.ScanApps(view, "", "", func(app *table.App) (bool, error) {
			if tracker := f.leader.trackers[app.Key]; tracker != nil {
				scanned, err := f.viewOf(view, app).loadProgress()
				require.NoError(f.t, err)
				tracked, err := tracker.update(f.viewOf(view, app))
				require.NoError(f.t, err)
				require.Equal(f.t, stored(*scanned), stored(*tracked))
			}
			return true, nil
		}))
	})
}

// flatAreas has no area below another.
type flatAreas struct{ areaTree }

func (flatAreas) Levels(area string) []string { return []string{area} }

func TestARolloutFollowsAMovedArea(t *testing.T) {
	f := newFixture(t, "a")
	f.enrol("b", "eu", "web")
	f.apply(version("1"))
	f.apply(version("2", withCanary(api.PromoteManual)))
	require.Len(t, f.leader.trackers[shop.String()].progress.members, 2)

	f.Areas = func() platform.Areas { return flatAreas{} }
	f.settle()
	require.Len(t, f.leader.trackers[shop.String()].progress.members, 1)
}

func (f *fixture) newController() *controller {
	return &controller{Service: f.Service, elected: f.clock.Now(), trackers: map[string]*tracker{}}
}

const kindDamageHost command.Kind = 0x60ff

// damageHost makes the row of the host that the payload names unreadable.
func damageHost(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	tx.Put(table.Hosts, cmd.Payload, []byte{0xff})
	return nil, nil
}

func TestADamagedHostDoesNotSilentlyLeaveARollout(t *testing.T) {
	f := newFixture(t, "a", "b")
	f.apply(version("1"))
	f.apply(version("2", withCanary(api.PromoteManual)))
	_, err := replica.Submit(t.Context(), f.Replica, kindDamageHost, []byte("b"))
	require.NoError(t, err)

	tracker := f.leader.trackers[shop.String()]
	f.read(func(view *state.View) {
		require.Error(t, tracker.reread(f.viewOf(view, &tracker.app), []string{"b"}))
	})
}
