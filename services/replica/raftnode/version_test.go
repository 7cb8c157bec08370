package raftnode_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

const (
	kindOld command.Kind = 0x7f00 + iota
	kindNew
	kindGuard
)

// grownPayload has got a field with the latest cluster version.
type grownPayload struct{ added string }

func (p *grownPayload) Fields(c *record.Codec) {
	if c.Since(clusterversion.Latest, p.added != "") {
		c.String(&p.added)
	}
}

func startAtTheFloor(t *testing.T) (c *cluster.Cluster, leader, follower *cluster.Member) {
	c = cluster.New(t, cluster.Options{Nodes: 3, Memory: true, Config: cluster.Calm, Register: func(reg *state.Registry) {
		accept := func(*state.Tx, *command.Command) ([]byte, error) { return nil, nil }
		reg.Handle(kindOld, "old", 1, accept)
		reg.Handle(kindNew, "new", clusterversion.Latest, accept)
		reg.HandleGuard(kindGuard, "guard", 1, func(*state.Tx, []byte) error { return nil })
		state.Payload[grownPayload](reg, kindOld)
	}})
	leader = c.WaitLeader()
	require.NoError(t, leader.Replica.WaitReady(wait.Context(t)))
	return c, leader, c.Followers()[0]
}

// carriers returns cmd, and cmd inside each kind of command that carries another.
func carriers(cmd command.Command, key byte) []command.Command {
	steps := command.Command{Kind: state.KindSteps, Payload: state.Steps([]state.Step{{Kind: kindOld}, {Kind: cmd.Kind, Payload: cmd.Payload}})}
	guard := &command.Guard{Kind: kindGuard}
	keyed := guard.Over(steps)
	keyed.Key = &command.IdempotencyKey{Name: [16]byte{key}}
	return []command.Command{cmd, steps, guard.Over(cmd), state.Idempotent(keyed)}
}

func TestNewCommandsStayOutOfTheLogUntilTheVersionRises(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, leader, follower := startAtTheFloor(t)
		newField := command.Command{Kind: kindOld, Payload: record.Encode(&grownPayload{added: "x"})}
		tooNew := append(carriers(command.Command{Kind: kindNew}, 1), carriers(newField, 2)...)
		requireAll := func(cmds []command.Command, want errs.Code) {
			for i, cmd := range cmds {
				for _, m := range []*cluster.Member{leader, follower} {
					_, err := m.Replica.Propose(wait.Context(t), cmd)
					require.Equal(t, want, errs.CodeOf(err), "command %d through %s: %v", i, m.ID, err)
				}
			}
		}

		requireAll(carriers(command.Command{Kind: kindOld}, 3), "")
		before, _ := leader.Machine.Applied()
		requireAll(tooNew, errs.VersionTooOld)
		after, _ := leader.Machine.Applied()
		require.Equal(t, before, after, "a rejected command is in the log")

		requireAll([]command.Command{state.SetClusterVersion(clusterversion.Latest)}, "")
		requireAll(tooNew, "")
	})
}

// A follower of an earlier release forwards commands without checking them.
func TestLeaderChecksTheVersionOfForwardedCommands(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		_, leader, _ := startAtTheFloor(t)
		var codes []errs.Code
		batch := []command.Command{{Kind: kindNew}, {Kind: kindOld}, {Kind: kindGuard + 1}, {Kind: kindOld}}
		require.NoError(t, leader.Replica.ServeForwarded(wait.Context(t), batch, func(res replica.Result, err error) {
			require.Equal(t, err == nil, res.Index != 0, "only accepted commands are in the log")
			codes = append(codes, errs.CodeOf(err))
		}))
		require.Equal(t, []errs.Code{errs.VersionTooOld, "", errs.VersionTooOld, ""}, codes)
	})
}

func TestLaggingFollowerAcceptsANewCommand(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, leader, follower := startAtTheFloor(t)
		c.Slow(follower, 50*time.Millisecond)
		_, err := leader.Replica.Propose(wait.Context(t), state.SetClusterVersion(clusterversion.Latest))
		require.NoError(t, err)

		cmd := command.Command{Kind: kindNew}
		require.Error(t, follower.Machine.CheckVersion(&cmd), "the follower does not lag")
		_, err = follower.Replica.Propose(wait.Context(t), cmd)
		require.NoError(t, err)
	})
}
