package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"nekoq/services/testkit/process"
)

// The names by which -match selects the rows of the part mqtt.
const (
	mqttPublishRow = "QoS 1, delivered"
	mqttFanOutRow  = "QoS 0, fan-out"
	mqttDevicesRow = "devices"
)

const mqttNodes = 3

// measureMQTT compares MQTT 3.1.1 with that of a standalone nats-server, and then measures what many devices cost.
func (s *settings) measureMQTT(ctx context.Context) error {
	err := s.compareMQTT(ctx)
	if ctx.Err() != nil || !s.sideSelected("nekoq") || !s.opSelected(mqttDevicesRow) {
		return err
	}
	return errors.Join(err, s.measureDevices(ctx))
}

// checkMQTT validates the flags of the part mqtt.
func (s *settings) checkMQTT() error {
	hasRows := s.opSelected(mqttPublishRow) || s.opSelected(mqttFanOutRow) || (s.opSelected(mqttDevicesRow) && s.sideSelected("nekoq"))
	switch {
	case s.subscribers < 1 || s.subscribers > 5000 || s.devices < 1 || s.devices > 50_000:
		return errors.New("-subscribers must be 1 to 5000 and -devices 1 to 50000")
	case s.parts["mqtt"] && len(s.parts) == 1 && !hasRows:
		return fmt.Errorf("no row of the part mqtt passes -match and -only; the rows are %q, %q and, for nekoq, %q",
			mqttPublishRow, mqttFanOutRow, mqttDevicesRow)
	}
	return nil
}

func (s *settings) compareMQTT(ctx context.Context) (failures error) {
	if !s.opSelected(mqttPublishRow) && !s.opSelected(mqttFanOutRow) {
		return nil
	}

	var clusters [2]*mqttCluster
	for i, start := range []func(context.Context, string) (*mqttCluster, error){s.startNekoqMQTT, s.startNATSMQTT} {
		name := []string{"nekoq", "nats"}[i]
		if !s.sideSelected(name) {
			continue
		}
		c, err := start(ctx, name)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		defer c.close()
		clusters[i] = c
	}

	printHeader(fmt.Sprintf("MQTT 3.1.1, 256 B, clients spread over %d nodes; nats-server has three replicas and sync_interval always", mqttNodes))
	for _, row := range []mqttRow{persistentPublishes(mqttPublishRow), broadcast(s.subscribers)} {
		if !s.opSelected(row.name) || ctx.Err() != nil {
			continue
		}
		if err := s.compareMQTTRow(ctx, row, clusters); err != nil {
			failures = errors.Join(failures, rowFailed(row.name, err))
		}
	}

	fmt.Printf("\nAn operation is a delivery, and none was missing in the rows with figures. With QoS 1, a producer waits for its PUBACK and for the "+
		"delivery to one of %d persistent sessions. With QoS 0, one publisher keeps %d messages on their way to all %d subscribers.\n",
		persistentSubscribers, mqttWindow, s.subscribers)
	return failures
}

// compareMQTTRow runs a row on the clusters in turn, and prints it. It skips a cluster that is nil.
func (s *settings) compareMQTTRow(ctx context.Context, row mqttRow, clusters [2]*mqttCluster) error {
	var names [2]string
	var loads [2]*mqttLoad
	for i, c := range clusters {
		if c == nil {
			continue
		}
		load, err := c.openLoad(ctx, row)
		if err != nil {
			return fmt.Errorf("connect to %s: %w", c.name, err)
		}
		defer load.close()
		names[i], loads[i] = c.name, load
	}

	var runs [2][]measurement
	for range s.rounds {
		for i, load := range loads {
			if load == nil {
				continue
			}
			m, err := load.measure(ctx, s.duration)
			if err != nil {
				return fmt.Errorf("%s: %w", names[i], err)
			}
			runs[i] = append(runs[i], m)
		}
	}

	printMedians(row.name, row.publishers, names, runs)
	return nil
}

// mqttCluster is a cluster of either product, with an MQTT listener on each node.
type mqttCluster struct {
	name  string
	addrs []string
	cpu   func() time.Duration
	close func()
	nekoq *nekoqSide // nil for nats-server
}

func (s *settings) startNekoqMQTT(ctx context.Context, name string) (*mqttCluster, error) {
	addrs, err := process.FreePorts(mqttNodes)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(s.dir, "mqtt-")
	if err != nil {
		return nil, err
	}

	options := process.Options{Bin: s.nekoq, Dir: dir, Nodes: mqttNodes, Set: append([]string{"http.pprof=true"}, s.set...)}
	neko, err := startNekoqWith(ctx, options, func(neko *nekoqSide, ctx context.Context) error {
		for i, n := range neko.nodes {
			if err := n.Start("--set", "telemetry.log_level=warn", "--set", "mq.mqtt.listen="+addrs[i]); err != nil {
				return err
			}
		}
		return neko.awaitReady(ctx)
	})
	if err != nil {
		return nil, err
	}
	return awaitMQTT(ctx, &mqttCluster{name: name, addrs: addrs, cpu: neko.cpu, close: neko.close, nekoq: neko})
}

func (s *settings) startNATSMQTT(ctx context.Context, name string) (*mqttCluster, error) {
	if err := s.findNATS(ctx); err != nil {
		return nil, err
	}
	addrs, err := process.FreePorts(mqttNodes)
	if err != nil {
		return nil, err
	}

	standalone, err := s.startShapedNATS(mqttNodes, plainShape, addrs...)
	if err != nil {
		return nil, err
	}
	return awaitMQTT(ctx, &mqttCluster{name: name, addrs: addrs, cpu: standalone.cpu, close: standalone.close})
}

// awaitMQTT returns c once each node has accepted a client, and closes it otherwise.
func awaitMQTT(ctx context.Context, c *mqttCluster) (*mqttCluster, error) {
	for node := range c.addrs {
		err := process.Until(ctx, time.Minute, func(ctx context.Context) error {
			conn, _, err := c.dial(ctx, node, fmt.Sprint("probe-", node), cleanSession)
			if err != nil {
				pause(ctx, 100*time.Millisecond)
				return err
			}
			return disconnect(conn)
		})
		if err != nil {
			c.close()
			return nil, err
		}
	}
	return c, nil
}
