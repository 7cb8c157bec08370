package system

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/peer/api"
)

// copyingCluster has the voters n1 to n4, of which n1 leads, and the read replica r1.
type copyingCluster struct {
	streams []api.Stream
	err     error
	delay   time.Duration
	down    string
}

func (c *copyingCluster) node(t *testing.T, id string) *Copies {
	return &Copies{
		NodeID: id,
		Clock:  clock.System(),
		Go:     func(fn func(context.Context)) { go fn(t.Context()) },
		Streams: func(context.Context, bool) ([]api.Stream, error) {
			time.Sleep(c.delay)
			return c.streams, c.err
		},
		Status: func(context.Context) (api.Cluster, error) {
			status := api.Cluster{LeaderID: "n1", Nodes: []api.Node{{ID: "r1", Role: api.RoleReplica, Alive: true, Ready: true}}}
			for _, voter := range []string{"n1", "n2", "n3", "n4"} {
				isUp := !strings.Contains(c.down, voter)
				status.Nodes = append(status.Nodes, api.Node{ID: voter, Role: api.RoleVoter, Alive: isUp, Ready: isUp})
			}
			return status, nil
		},
	}
}

func streamOn(state, replicas, current string) api.Stream {
	return api.Stream{Name: "secret-name", State: state, Wanted: 3, Replicas: strings.Fields(replicas), Current: strings.Fields(current)}
}

func copying(current string) api.Stream {
	return streamOn(api.StreamUnderReplicated, "n1 n2 n3", current)
}

func TestWhichNodesWaitForCopies(t *testing.T) {
	for name, c := range map[string]struct {
		cluster                    copyingCluster
		starting, running, staying string // the nodes that are not ready, and those that may not stop
	}{
		"no streams": {},
		"healthy":    {cluster: copyingCluster{streams: []api.Stream{streamOn(api.StreamHealthy, "n1 n2 n3", "n1 n2 n3")}}},
		"lost":       {cluster: copyingCluster{streams: []api.Stream{streamOn(api.StreamLost, "", "")}}},
		"a follower copies": {
			cluster:  copyingCluster{streams: []api.Stream{copying("n1 n2")}},
			starting: "n3", running: "n3", staying: "n1 n2",
		},
		"the leader copies": {
			cluster: copyingCluster{streams: []api.Stream{copying("n2 n3")}},
			running: "n1", staying: "n2 n3",
		},
		"all that run copy": {
			cluster:  copyingCluster{streams: []api.Stream{copying("n1"), copying("n2")}, down: "n4"},
			starting: "n2 n3", running: "n2 n3", staying: "n1 n2",
		},
		"a replica is down": {cluster: copyingCluster{streams: []api.Stream{copying("n1 n2")}, down: "n3"}},
		"a replica is vacant": {
			cluster:  copyingCluster{streams: []api.Stream{streamOn(api.StreamUnderReplicated, "n1 n2", "n1 n2")}},
			starting: "n3 n4",
		},
		"no leader": {
			cluster:  copyingCluster{streams: []api.Stream{streamOn(api.StreamNoLeader, "n1 n2 n3", "n2")}},
			starting: "n2 n3",
		},
		"the survey fails": {
			cluster:  copyingCluster{err: errors.New("stuck")},
			starting: "n2 n3 n4", staying: "n1 n2 n3 n4 r1",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				for _, id := range []string{"n1", "n2", "n3", "n4", "r1"} {
					if strings.Contains(c.cluster.down, id) {
						continue
					}
					node := c.cluster.node(t, id)
					check := func(what, failing string, err error) {
						require.Equal(t, strings.Contains(failing, id), err != nil, "%s %s: %v", what, id, err)
						if err != nil {
							require.NotContains(t, err.Error(), "secret-name")
						}
					}

					check("starting", c.starting, node.Ready(t.Context()))
					time.Sleep(settleTime)
					check("running", c.running, node.Ready(t.Context()))
					check("stopping", c.staying, node.CheckStop(t.Context()))
				}
			})
		})
	}
}

func TestOnlyACopyIsAConflictForAStop(t *testing.T) {
	c := copyingCluster{streams: []api.Stream{copying("n1 n2")}}
	require.True(t, errs.Has(c.node(t, "n2").CheckStop(t.Context()), errs.Conflict))
}

func TestASlowSurveyKeepsTheLastVerdictOnCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := copyingCluster{delay: 5 * time.Second}
		node := c.node(t, "n2")
		require.ErrorContains(t, node.Ready(t.Context()), "has not checked")
		time.Sleep(c.delay)

		start := time.Now()
		require.NoError(t, node.Ready(t.Context()))
		require.Equal(t, verdictWait, time.Since(start))
		time.Sleep(c.delay)
	})
}

func TestANodeThatWasReadyDoesNotWaitInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c copyingCluster
		node := c.node(t, "n2")
		require.NoError(t, node.Ready(t.Context()))
		c.err = errors.New("stuck")
		require.NoError(t, node.Ready(t.Context()))
	})
}
