package binary_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
)

// The limits of the shared cluster are so small that one team reaches each in seconds.
const (
	sharedDiskBytes = 192 << 20
	sharedFiles     = 768
	sharedThings    = 96 // generators, configuration items, instances and waiting requests
	sharedSlots     = 40
)

var sharedSettings = process.StableLeader(
	process.WithMQTT,
	fmt.Sprint("cluster.disk_reserve_bytes=", 48<<20),
	fmt.Sprint("cluster.wal_segment_bytes=", 2<<20),
	fmt.Sprint("cluster.snapshot_log_bytes=", 4<<20),
	fmt.Sprint("cluster.trailing_log_bytes=", 4<<20),
	fmt.Sprint("numgen.max_generators=", sharedThings),
	fmt.Sprint("config.max_items=", sharedThings),
	fmt.Sprint("naming.max_instances=", sharedThings),
	fmt.Sprint("http.max_waiting=", sharedThings),
	fmt.Sprint("scheduling.slots=", sharedSlots),
	fmt.Sprint("hosts.max_package_total_bytes=", 1<<20),
	fmt.Sprint("mq.mqtt.total_retained_bytes=", 1<<20),
)

// mistakes are what the fifth team does wrong. Each reaches a limit, checks the other teams, and ends the incident.
var mistakes = []struct {
	name string
	make func(i *incident)
}{
	{"a queue without a consumer", fillQueue},
	{"a backlog in a virtual host with a limit", fillVirtualHost},
	{"retained messages under fresh topics", retainMany},
	{"a key that is rewritten", rewriteKey},
	{"a job whose server hangs", hangJobs},
	{"generators under fresh names", createMany(generators, "user shop has")},
	{"configuration items under fresh names", createMany(configItems, "area shop has")},
	{"instances under fresh names", createMany(instances, "area shop has")},
	{"packages that are never deleted", createMany(appPackages, "area shop has")},
	{"long polls that pile up", pileUpPolls},
	{"a connection leak", leakConnections},
	{"subscribers that stop reading", stopReading},
	{"retired devices with old passwords", retryOldPasswords},
	{"jobs that wait behind one limit", queueBehindLimit},
}

// Four teams work, while a fifth makes one mistake after another. The four lose no lock and see no error, and
// the operator ends each incident without a restart.
func TestFiveTeamsOnASmallDisk(t *testing.T) {
	if !inNamespaces(t, syscall.CLONE_NEWNS) {
		return
	}

	for name, nodes := range map[string]int{"LocalSwitch": 0, "cluster": 3} {
		t.Run(name, func(t *testing.T) {
			c := startSharedCluster(t, nodes)
			shop := c.addTeam("shop", c.Nodes[len(c.Nodes)-1])
			others := c.startTeams("pay", "mail", "search", "stock")
			others.requireWork("at the start")

			for _, mistake := range mistakes {
				t.Log(mistake.name)
				mistake.make(&incident{cluster: c, name: mistake.name, shop: shop, others: others})
				others.requireWork("after " + mistake.name)
			}

			others.requireBalanced()
			if nodes > 0 {
				c.RequireEqualHashes()
			}
		})
	}
}

func startSharedCluster(t *testing.T, nodes int) *cluster {
	c := prepareCluster(t, nodes, sharedSettings...)
	for _, n := range c.Nodes {
		mountDisk(t, n.Dir, sharedDiskBytes)
	}

	limited := filepath.Join(c.Dir, "nekoq-limited")
	writeScript(t, limited, fmt.Sprintf("#!/bin/sh\nulimit -n %d\nexec %q \"$@\"\n", sharedFiles, bin))
	c.startWith(limited)
	return c
}

// incident is one mistake of the team shop.
type incident struct {
	*cluster
	name   string
	shop   *team
	others *teamLedger
}

// repeatUntilRejected returns how often the team succeeded. Its error must contain want.
func (i *incident) repeatUntilRejected(want string, try func(n int) error) (accepted int) {
	i.T.Helper()
	const maxTries = 2000

	for accepted = range maxTries {
		if err := try(accepted); err != nil {
			require.ErrorContains(i.T, err, want, i.name)
			require.Positive(i.T, accepted, i.name)
			return accepted
		}
	}
	require.FailNow(i.T, "no limit has stopped "+i.name)
	return 0
}

// requireOthersWork checks the other teams, and that the health check and the operator get through.
func (i *incident) requireOthersWork() {
	i.T.Helper()
	i.others.requireWork("during " + i.name)
	for _, n := range i.Nodes {
		_, err := n.Get(i.T.Context(), "/healthz")
		require.NoError(i.T, err, i.name)
	}
	i.MustNekoq("cluster", "status")
}

// requireAttention waits until a warning names the cause.
func (i *incident) requireAttention(want string) {
	i.T.Helper()
	i.awaitMessage(want, "cluster", "attention")
}

// asOperator returns root in the place of the team, so that it can remove what the team has left.
func (i *incident) asOperator() *team {
	operator := *i.shop
	operator.token = i.Nodes[0].Token
	return &operator
}

func (i *incident) requireRecovery(try func() error) {
	i.T.Helper()
	wait.NoError(i.T, "the team recovers from "+i.name, try)
}

func (i *incident) requireNoLimitReached() {
	i.T.Helper()
	wait.For(i.T, "the warning about "+i.name+" ends", func() bool {
		return !strings.Contains(mustCall(i.T, i.Nodes[0], "GET", "/v1/system/attention", ""), `"limit_`)
	})
}
