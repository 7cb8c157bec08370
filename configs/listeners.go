package configs

import (
	"fmt"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"nekoq/services/errs"
)

// transport is a set of protocols. TCP and UDP have separate port numbers.
type transport byte

const (
	tcp transport = 1 << iota
	udp
)

// listener declares a port that a server can open.
type listener struct {
	key         string // the setting that holds its address
	transport   transport
	service     string // its key in [services], if it has one
	needs       string // the key of a listener without which it stays closed
	clusterOnly bool
	usedBy      string // for the manual
}

// listeners declares every port of a server. The loopback rule, port conflicts, the names in the server's
// certificate and the table in docs/run/operations.md follow from it.
var listeners = []listener{
	{key: "http.listen", transport: tcp, usedBy: "REST, portal, manual, `/docs`, `/metrics`, `/healthz`, `/readyz`"},
	{key: "native.listen", transport: tcp, usedBy: "SDKs, CLI and [agents](../build/hosts.md) (the client port); also serves `/readyz` and the REST paths under `/v1/`"},
	{key: "warehouse.etcd.listen", transport: tcp, service: "warehouse", usedBy: "etcd clients"},
	{key: "naming.dns.listen", transport: tcp | udp, service: "naming", usedBy: "DNS"},
	{key: "consul.listen", transport: tcp, service: "naming", usedBy: "Consul clients, usually on 8500"},
	{key: "naming.push.listen", transport: udp, service: "naming", usedBy: "Subscribers to instance lists"},
	{key: "mq.nats.listen", transport: tcp, service: "mq", usedBy: "NATS clients"},
	{key: "mq.nats.routes.listen", transport: tcp, service: "mq", needs: "mq.nats.listen", clusterOnly: true, usedBy: "Other nodes only: NATS routes"},
	{key: "mq.mqtt.listen", transport: tcp, service: "mq", needs: "mq.nats.listen", usedBy: "MQTT clients"},
	{key: "mq.websocket.listen", transport: tcp, service: "mq", needs: "mq.nats.listen", usedBy: "NATS and MQTT over WebSocket"},
	{key: "mq.grpc.listen", transport: tcp, service: "mq", usedBy: "[CloudEvents over gRPC](../reference/messaging.md#grpc), usually on 9314"},
	{key: "mq.amqp.listen", transport: tcp, service: "mq", usedBy: "RabbitMQ clients; LocalSwitch uses 5672 if it is free"},
	{key: "mq.amqp.management.listen", transport: tcp, service: "mq", usedBy: "[RabbitMQ management API](../migrate/rabbitmq-management.md), usually on 15672"},
	{key: "traces.grpc_listen", transport: tcp, service: "traces", usedBy: "OTLP over gRPC, usually on 4317"},
	{key: "cluster.listen", transport: tcp, clusterOnly: true, usedBy: "Other nodes only: Raft and forwarding"},
}

// ListenAddress returns the value of a listener's setting, such as "http.listen". It panics if no listener has this key.
func (c *Config) ListenAddress(key string) string {
	if !slices.ContainsFunc(listeners, func(l listener) bool { return l.key == key }) {
		panic("configs: " + key + " is not declared as a listener")
	}
	return reflect.ValueOf(c).Elem().FieldByIndex(fieldsByKey[key].index).String()
}

// ListenSettings returns key=value settings that bind each listener that is enabled by default to its
// default port on host.
func ListenSettings(host string) (out []string) {
	for _, s := range (&Loaded{Config: Default()}).List() {
		_, port, err := net.SplitHostPort(strings.Trim(s.Default, `"`))
		if err == nil && strings.HasSuffix(s.Key, ".listen") {
			out = append(out, s.Key+"="+net.JoinHostPort(host, port))
		}
	}
	return out
}

// openListeners returns the listeners that this configuration opens. A malformed address is reported by its section.
func (c *Config) openListeners() []listener {
	return slices.DeleteFunc(slices.Clone(listeners), func(l listener) bool {
		_, _, err := net.SplitHostPort(c.ListenAddress(l.key))
		isServiceOff := l.service != "" && !c.Services.On(l.service)
		lacksDependency := l.needs != "" && c.ListenAddress(l.needs) == ""
		lacksCluster := l.clusterOnly && c.Mode != ModeCluster
		return err != nil || isServiceOff || lacksDependency || lacksCluster
	})
}

// validateLoopback restricts LocalSwitch to loopback addresses unless auth.required is set, because
// without authentication any client has full access.
func (c *Config) validateLoopback() (out []error) {
	if c.Auth.Required {
		return nil
	}
	for _, l := range c.openListeners() {
		addr := c.ListenAddress(l.key)
		if host, _, _ := net.SplitHostPort(addr); host != "localhost" && !net.ParseIP(host).IsLoopback() {
			out = append(out, errs.Invalid(l.key, addr,
				"a loopback address such as 127.0.0.1 in LocalSwitch, or auth.required = true, which rejects remote clients until authentication is enabled"))
		}
	}
	return out
}

// validatePortNumbers checks the port of every listener, enabled or not.
func (c *Config) validatePortNumbers() (out []error) {
	for _, l := range listeners {
		addr := c.ListenAddress(l.key)
		_, port, err := net.SplitHostPort(addr)
		if err != nil || port == "" || l.key == "cluster.listen" {
			continue // reported by its section
		}
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			out = append(out, errs.Invalid(l.key, addr, "host:port with a port from 0 (any free port) to 65535"))
		}
	}
	return out
}

func (c *Config) validatePortConflicts() (out []error) {
	open := c.openListeners()
	for i, a := range open {
		for _, b := range open[:i] {
			addrA := c.ListenAddress(a.key)
			addrB := c.ListenAddress(b.key)
			if a.transport&b.transport != 0 && overlap(addrA, addrB) {
				out = append(out, errs.Invalid(a.key, addrA, fmt.Sprintf("a different port from %s = %q", b.key, addrB)))
			}
		}
	}
	return out
}

// overlap reports whether two listen addresses conflict. Port 0 selects a free port and never conflicts.
func overlap(a, b string) bool {
	ha, pa, errA := net.SplitHostPort(a)
	hb, pb, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || pa != pb || pa == "0" || pa == "" {
		return false
	}
	isWildcard := func(h string) bool { return h == "" || net.ParseIP(h).IsUnspecified() }
	return ha == hb || isWildcard(ha) || isWildcard(hb)
}
