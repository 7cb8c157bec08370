package broker_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/testkit/process"
	"nekoq/services/testkit/slow"
)

func startMosquitto(t *testing.T, settings string) (addr string) {
	slow.Test(t, "needs mosquitto")
	addr, dir := freeAddr(t), t.TempDir()
	host, port, _ := net.SplitHostPort(addr)
	file := filepath.Join(dir, "mosquitto.conf")
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, "listener %s %s\nallow_anonymous true\nset_tcp_nodelay true\n%s", port, host, settings), 0o600))

	p, err := process.Start(dir, "mosquitto", nil, "/usr/sbin/mosquitto", "-c", file)
	require.NoError(t, err)
	t.Cleanup(p.Kill)
	connectDeviceAs(t, addr, "probe")
	return addr
}

func startMQTT(t *testing.T) (addr string) {
	addr = freeAddr(t)
	startNode(t, server.Deps{}, func(cfg *configs.Config) { cfg.MQTT.Listen = addr })
	return addr
}

var (
	mqttTopics = []string{
		"a", "a/b", "a/b/c", "a/", "a//c", "/a", "/", "A/b", "a.b", "a/b.c/d", "a/.", "./a", "a/é☃", "a/b*", "a/>b", "a/$b", "$own/b", "a/%20",
	}
	mqttFilters = append([]string{"#", "+", "+/+", "/+", "a/#", "a/+", "a/+/c", "+/b/#", "a/+/#", "$own/#"}, mqttTopics...)
)

// Each scenario returns what its clients saw.
var mqttScenarios = map[string]func(t *testing.T, addr string) []string{
	"client IDs and sessions": func(t *testing.T, addr string) (seen []string) {
		writer := connectDevice(t, addr)
		var resumed []*device
		for i, id := range []string{"host.bridge", "host_bridge", "host%2Ebridge", "a b", "a*", "a>", "a/b", "é", "00:1a", strings.Repeat(".", 200)} {
			topic := fmt.Sprint("session/", i)
			d, first := dialDevice(t, addr, keepSession, id)
			granted := d.subscribe(topic, 1)
			d.send(0xe0, "")
			d.receive()

			writer.publishQoS1(topic, "while away")
			d, second := dialDevice(t, addr, keepSession, id)
			seen, resumed = append(seen, id, first, granted, second), append(resumed, d)
		}

		// A message that closely follows a disconnect can come only with its redelivery, so all wait together.
		for _, d := range resumed {
			seen = append(seen, d.describe(d.receive()))
		}

		_, clean := dialDevice(t, addr, cleanSession, "")
		_, kept := dialDevice(t, addr, keepSession, "")
		return append(seen, clean, kept)
	},
	"retained messages": func(t *testing.T, addr string) (seen []string) {
		writer := connectDevice(t, addr)
		for _, topic := range mqttTopics {
			writer.retain(topic, "old")
			writer.retain(topic, "new")
		}
		writer.retain("A/b", "")
		writer.retain("$own/b", "") // a documented difference: it would match a leading wildcard

		for _, filter := range mqttFilters {
			d := connectDeviceAs(t, addr, "")
			seen = append(seen, fmt.Sprintf("%s %q %q", filter, d.subscribe(filter, 0), sorted(d.messagesSoFar())))
		}
		return seen
	},
	"live messages": func(t *testing.T, addr string) (seen []string) {
		for _, filter := range mqttFilters {
			d := connectDeviceAs(t, addr, "")
			granted := d.subscribe(filter, 0)
			connectDeviceAs(t, addr, "") // nothing internal reaches a wildcard

			for _, topic := range mqttTopics {
				d.send(0x30, mqttText(topic)+"x")
			}
			seen = append(seen, fmt.Sprintf("%s %q %q", filter, granted, d.messagesSoFar()))
		}
		return seen
	},
	"QoS": func(t *testing.T, addr string) (seen []string) {
		writer := connectDevice(t, addr)
		for i, topic := range mqttTopics {
			d := connectDeviceAs(t, addr, "")
			seen = append(seen, d.subscribe(topic, byte(i%3)))

			writer.publishQoS1(topic, "one")
			seen = append(seen, d.describe(d.receive()))
			writer.publishQoS2(topic, "two")
			seen = append(seen, d.describe(d.receive()))
		}
		return seen
	},
	"wills": func(t *testing.T, addr string) []string {
		watcher := connectDevice(t, addr)
		watcher.subscribe("status/+", 1)
		polite, _ := dialDevice(t, addr, retainedWill, "a.polite", mqttText("status/polite"), mqttText("gone"))
		lost, _ := dialDevice(t, addr, retainedWill, "a.lost", mqttText("status/lost"), mqttText("gone"))

		polite.send(0xe0, "")
		polite.receive()
		require.NoError(t, lost.Close())
		live := watcher.describe(watcher.receive())

		late := connectDeviceAs(t, addr, "late")
		return append([]string{live, late.subscribe("status/+", 1)}, late.messagesSoFar()...)
	},
	"protocol errors": func(t *testing.T, addr string) (seen []string) {
		for _, filter := range []string{"", "a#", "a/#/b", "a+", "+a/b", "a\x00", "\xff"} {
			seen = append(seen, filter, connectDeviceAs(t, addr, "").subscribe(filter, 0))
		}

		for _, topic := range []string{"", "a/+", "a/#"} {
			d := connectDeviceAs(t, addr, "")
			d.send(0x32, mqttText(topic)+packetID)
			_, response := d.receive()
			seen = append(seen, topic, response)
		}
		return seen
	},
}

func sorted(texts []string) []string { return slices.Sorted(slices.Values(texts)) }

func TestMQTTBehavesAsMosquitto(t *testing.T) {
	t.Parallel()
	for name, scenario := range mqttScenarios {
		t.Run(name, func(t *testing.T) {
			want := scenario(t, startMosquitto(t, ""))
			require.Equal(t, want, scenario(t, startMQTT(t)))
		})
	}
}

func TestMQTTRejectsWhatOnlyMosquittoSupports(t *testing.T) {
	t.Parallel()
	mosquitto, nekoq := startMosquitto(t, ""), startMQTT(t)

	for _, filter := range []string{"living room/lamp", "$share/group/a", "$queue/a", "$SYS/broker/uptime", "a/*", "a/>", "$NRG/a", "_GR_/a"} {
		require.Equal(t, "\x01", connectDeviceAs(t, mosquitto, "").subscribe(filter, 1), filter)
		require.Equal(t, "\x80", connectDeviceAs(t, nekoq, "").subscribe(filter, 1), filter)
	}

	connectDevice(t, mosquitto).publishQoS1("living room/lamp", "on")
	require.Equal(t, "EOF", connectDevice(t, nekoq).exchange(0x32, mqttText("living room/lamp")+packetID))

	for _, topic := range []string{"a/*", "a/>/b"} {
		connectDeviceAs(t, mosquitto, "").retain(topic, "on")
		require.Equal(t, "EOF", connectDeviceAs(t, nekoq, "").exchange(0x33, mqttText(topic)+packetID+"on"))
		_, response := dialDevice(t, nekoq, retainedWill, "", mqttText(topic), mqttText("gone"))
		require.Equal(t, disconnected, response)
	}

	for _, version := range []string{mqttText("MQIsdp") + "\x03\x02\x00\x00", mqttText("MQTT") + "\x05\x02\x00\x00\x00"} {
		conn, err := net.Dial("tcp", nekoq)
		require.NoError(t, err)
		require.Equal(t, "\x20\x02\x00\x01", (&device{conn, t}).exchange(0x10, version+mqttText("other")))
		require.NoError(t, conn.Close())
	}
}

func TestMosquittoBridgeConnectsWithItsDefaults(t *testing.T) {
	t.Parallel()
	nekoq := startMQTT(t)
	centre := connectDevice(t, nekoq)
	centre.retain("down/interval", "60")
	centre.subscribe("up/#", 1)

	edge := connectDevice(t, startMosquitto(t, "connection factory\naddress "+nekoq+"\ntopic up/# out 1\ntopic down/# in 1\n"))
	edge.subscribe("down/#", 0)
	require.Contains(t, edge.describe(edge.receive()), "down/interval=60")

	edge.publishQoS1("up/temperature", "21")
	require.Equal(t, "up/temperature=21 qos=1 retained=0", centre.describe(centre.receive()))
}
