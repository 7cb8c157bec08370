package amqp_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

const (
	fixedSeeds   = "1 2 3 4 5 6 7 8 9 10"
	stepsPerSeed = 250
)

var (
	patience = flag.Duration("patience", wait.Timeout, "how long the differential test waits for a missing method")
	control  = flag.Bool("control", false, "compare RabbitMQ with a second RabbitMQ, to find races in the differential test")
)

// chosenSeeds is taken out of the environment, because servers would reject it as an unknown setting.
var chosenSeeds = func() string {
	defer os.Unsetenv("NEKOQ_SEED")
	return os.Getenv("NEKOQ_SEED")
}()

// servers holds the addresses of the brokers. Tests use them one at a time, because they share names.
type servers struct{ rabbitMQ, nekoQ string }

func startServers(t *testing.T) servers {
	if *control {
		return servers{startRabbitMQ(t), startRabbitMQ(t)}
	}
	return servers{startRabbitMQ(t), harness.StartLocalSwitch(t, bin, process.WithAMQP).Nodes[0].AMQP}
}

// startRabbitMQ starts a node with one scheduler; see lockstep.converge.
func startRabbitMQ(t *testing.T) string {
	server, err := process.StartRabbitMQ(t.Context(), process.RabbitMQScript, t.TempDir(), 1, "ERL_FLAGS=+S 1")
	require.NoError(t, err)
	t.Cleanup(server.Kill)
	return server.Addrs[0]
}

// TestDifferential compares NekoQ with RabbitMQ. NEKOQ_SEED replaces the fixed seeds.
func TestDifferential(t *testing.T) {
	t.Parallel()
	both := startServers(t)

	t.Run("random", both.testSeeds)
	t.Run("mistakes", both.testMistakes)
	t.Run("scripts", both.testScripts)
	t.Run("intended", both.testDifferences)
	t.Run("planted", both.testPlantedDifferences)
}

// TestSoakOfDifferentialSeeds runs random seeds for the time in NEKOQ_SOAK, or until one fails.
func TestSoakOfDifferentialSeeds(t *testing.T) {
	duration := cluster.SoakTime(t)
	if duration == 0 {
		t.Skip("make soak runs it")
	}
	both := startServers(t)
	for start := time.Now(); time.Since(start) < duration && !t.Failed(); {
		both.runSeed(t, uint64(rand.Uint32()), map[string]int{})
	}
}

func (b servers) scenario(t *testing.T, seed uint64) *scenario {
	return newScenario(t, seed, newBroker(t, b.rabbitMQ), newBroker(t, b.nekoQ))
}

func (b servers) runSeed(t *testing.T, seed uint64, seen map[string]int) {
	t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
		s := b.scenario(t, seed)
		s.seen = seen
		defer func() {
			if t.Failed() {
				t.Logf("The steps, with RabbitMQ's responses:\n%sTo run them again:\n"+
					"NEKOQ_SEED=%d go test ./test/amqp -run TestDifferential/random -patience 5s", &s.log, seed)
			}
		}()
		if err := s.run(stepsPerSeed); err != nil {
			t.Fatal(err)
		}
	})
}

func (b servers) testSeeds(t *testing.T) {
	seen := map[string]int{}
	for _, text := range strings.Fields(cmp.Or(chosenSeeds, fixedSeeds)) {
		seed, err := strconv.ParseUint(text, 10, 64)
		require.NoError(t, err, "NEKOQ_SEED")
		b.runSeed(t, seed, seen)
	}

	t.Log("Compared:", seen)
	if chosenSeeds == "" && !t.Failed() {
		require.Subset(t, sortedKeys(seen), strings.Fields(`basic.deliver basic.get-ok basic.return basic.ack basic.nack basic.cancel
			exchange.bind-ok tx.commit-ok tx.rollback-ok redelivered rejected expired maxlen 403 404 405 406 540`),
			"the fixed seeds cover too little")
	}
}

// testMistakes sends every invalid method once, since the seeds draw only some.
func (b servers) testMistakes(t *testing.T) {
	s := b.scenario(t, 0)
	s.declareDeadLetterExchanges()
	for _, m := range slices.Concat(channelMistakes, connectionMistakes) {
		s.step(place{0, 1}, m.name, m.table)
		if s.mismatch != nil {
			t.Errorf("%s: %v", m, s.mismatch)
			s.mismatch = nil
		}
	}
}

func (b servers) testPlantedDifferences(t *testing.T) {
	for name, tamper := range map[string]func(method){
		"redelivered": func(m method) {
			if m.flag("redelivered") {
				m.table["redelivered"] = false
			}
		},
		"type of a header": func(m method) {
			if size, ok := m.nested("headers")["size"].(scalar); ok {
				m.nested("headers")["size"] = scalar{'s', size.bits}
			}
		},
		"reply code": func(m method) {
			if m.number("code") == 406 {
				m.table["code"] = 403
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := b.scenario(t, 2)
			s.sides[1].tamper = tamper
			require.ErrorContains(t, s.run(stepsPerSeed), "the last step differs")
		})
	}
}
