package mqtt_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/ports"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
	"nekoq/test/harness"
)

func startMosquitto(t *testing.T, settings string) (addr string) {
	addr, dir := ports.Addr(t), t.TempDir()
	host, port, _ := net.SplitHostPort(addr)
	file := filepath.Join(dir, "mosquitto.conf")
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, "listener %s %s\nallow_anonymous true\nset_tcp_nodelay true\n%s", port, host, settings), 0o600))

	p, err := process.Start(dir, "mosquitto", nil, "/usr/sbin/mosquitto", "-c", file)
	require.NoError(t, err)
	t.Cleanup(p.Kill)

	wait.NoError(t, "Mosquitto listens", func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return addr
}

// A scenario notes what its clients see.
type scenario func(b *broker)

func (s scenario) run(t *testing.T, addr string, version byte) string {
	b := &broker{t: t, addr: addr, version: version}
	s(b)
	return strings.Join(b.seen, "\n")
}

// servers are shared by all scenarios, so each uses topics and client IDs of its own.
type servers struct{ mosquitto, nekoQ string }

func (s servers) compare(t *testing.T, run scenario, version byte) {
	want := run.run(t, s.mosquitto, version)
	require.Equal(t, want, run.run(t, s.nekoQ, version))
}

func TestBesideMosquitto(t *testing.T) {
	slow.Test(t, "needs Mosquitto")
	t.Parallel()
	s := servers{startMosquitto(t, ""), harness.StartLocalSwitch(t, bin, process.WithMQTT).Nodes[0].MQTT}

	// These subscribe to everything, so they run first, and alone.
	t.Run("live messages", func(t *testing.T) { s.compare(t, liveMessages, v311) })
	t.Run("retained messages", func(t *testing.T) { s.compare(t, retainedMessages, v311) })

	for name, run := range commonScenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s.compare(t, run, v311)
			s.compare(t, run, v5)
		})
	}
	for name, run := range mqtt5Scenarios {
		t.Run("MQTT 5/"+name, func(t *testing.T) {
			t.Parallel()
			s.compare(t, run, v5)
		})
	}
	for name, d := range differences {
		t.Run("differences/"+name, func(t *testing.T) {
			t.Parallel()
			got := [2]string{d.scenario.run(t, s.mosquitto, v5), d.scenario.run(t, s.nekoQ, v5)}
			require.Equal(t, [2]string{d.mosquitto, d.nekoQ}, got)
		})
	}
}

// testBridge connects a Mosquitto to the centre, and sends messages in both directions.
func testBridge(centre *broker, name, settings string) {
	t, up, down, both := centre.t, name+"/up/", name+"/down/", name+"/both/"
	office := centre.connect()
	office.publish(retained(down+"interval", "60"))
	office.subscribe(up+"#", 2)
	office.subscribe(both+"#", 1)
	state := centre.subscriber("$SYS/broker/connection/"+name+"/state", 1)

	edge := &broker{t: t, addr: startMosquitto(t, fmt.Sprintf(
		"connection factory\naddress %s\nremote_clientid %s\ntopic %s# out 2\ntopic %s# both 1\ntopic %s# in 2\n%s", centre.addr, name, up, both, down, settings))}
	machine := edge.subscriber(down+"#", 2)
	machine.subscribe(both+"#", 1)
	require.Contains(t, machine.receive(), down+"interval=60 qos=1") // so the bridge has made its last subscription
	wait.For(t, "the bridge reports that it is connected", func() bool { return state.next().Payload == "1" })

	// An echo of a message would arrive before the one that follows it.
	machine.publish(message(both+"a", "1", 1))
	machine.publish(message(up+"temperature", "21", 2))
	require.Equal(t, []string{both + "a=1 qos=1", up + "temperature=21 qos=2"}, []string{office.receive(), office.receive()})

	office.publish(retained(both+"b", "2"))
	office.publish(message(down+"valve", "open", 2))
	require.Equal(t, []string{both + "a=1 qos=1", both + "b=2 qos=1", down + "valve=open qos=2"},
		[]string{machine.receive(), machine.receive(), machine.receive()})
	require.Equal(t, both+"b=2 qos=1 retained", edge.subscriber(both+"#", 1).receive())
}
