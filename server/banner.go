package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"text/tabwriter"

	"nekoq/internal/backup/site"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/telemetry"
)

// logStarting logs the version and the components, and warns of settings that are ignored.
func logStarting(n *node) {
	plan, err := n.graph.Plan()
	if err != nil {
		return // New has reported it
	}

	var on, off []string
	for _, p := range plan {
		if p.Off == "" {
			on = append(on, p.Name)
		} else {
			off = append(off, p.Name+" ("+p.Off+")")
		}
	}

	n.log.Info("starting", "version", version, "mode", n.cfg.Mode, "node", n.cfg.Node.ID)
	n.log.Debug("components", "plan", on, "off", off)
	for _, warning := range n.settings.loaded().Misconfigured() {
		n.log.Warn(warning)
	}
}

// announceStart reports a started node to its operator, and to the program that runs it.
func announceStart(n *node) {
	banner{n}.print()
	if n.deps.OnStarted != nil {
		n.deps.OnStarted()
	}
}

// banner summarises a started node for its operator.
type banner struct{ *node }

// bannerLine is one fact of the banner. key is its attribute in a JSON log.
type bannerLine struct{ label, key, value string }

// print reports where the node listens, once everything has started. A JSON log, or a logger
// of the embedding application, gets the same facts as one record.
func (b banner) print() {
	if !b.log.Enabled(context.Background(), slog.LevelInfo) {
		return
	}

	lines := b.lines()
	if !b.ownsProcess || b.deps.Logger != nil || b.cfg.Telemetry.LogFormat == telemetry.FormatJSON {
		attrs := []any{"version", version, "mode", b.cfg.Mode, "node", b.cfg.Node.ID}
		for _, l := range lines {
			attrs = append(attrs, l.key, l.value)
		}
		b.log.Info("started", attrs...)
		return
	}

	mode := "LocalSwitch"
	if b.isCluster() {
		mode = "cluster node " + b.cfg.Node.ID
	}
	var out strings.Builder
	fmt.Fprintf(&out, "\nNekoQ %s (%s)\n\n", version, mode)
	w := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	for _, l := range lines {
		fmt.Fprintf(w, "  %s\t%s\n", l.label, l.value)
	}
	_ = w.Flush() // a strings.Builder does not fail
	if b.deps.Hints != "" {
		fmt.Fprintf(&out, "\n%s\n", b.deps.Hints)
	}
	b.telemetry.Print(out.String() + "\n")
}

func (b banner) lines() []bannerLine {
	dir := b.dir.Path
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	if b.dir.Temporary {
		dir += " (temporary)"
	}

	authentication := "enabled"
	switch {
	case b.access.IsOff():
		authentication = "disabled"
	case b.cfg.Auth.Required:
		authentication = "required"
	}

	lines := append(b.listenerLines(),
		bannerLine{"Data directory", "data_dir", dir}, bannerLine{"Authentication", "authentication", authentication})
	if mode := b.site.Mode(); !site.IsActive(mode) {
		lines = append(lines, bannerLine{"Site", "site", site.Describe(mode)})
	}
	return lines
}

// listenerLines returns one line for each listener that is enabled.
func (b banner) listenerLines() (lines []bannerLine) {
	if b.deps.InProcess {
		return nil
	}
	add := func(label, key, address string, tls bool) {
		if address == "" {
			return
		}
		if tls {
			address += " (TLS)"
		}
		lines = append(lines, bannerLine{label, key, address})
	}
	hasTLS := func(listener string) bool { return b.certs.TLS.Mode(listener) != tlsdoor.Off }

	if b.cfg.Services.Portal {
		add("Portal", "portal", b.browserAddress()+"/portal/", false /* tls */)
		add("Manual", "manual", b.browserAddress()+"/manual/", false /* tls */)
	}
	add("HTTP API", compHTTP, b.http.Addr().String(), hasTLS(compHTTP))
	add("Client port", compNative, b.clientPort.Addr().String(), hasTLS(compNative))
	add("etcd", "etcd", b.listenerAddress(compEtcd, b.cfg.Etcd.Listen), hasTLS("etcd"))
	add("Consul", "consul", b.listenerAddress(compConsul, b.cfg.Consul.Listen), hasTLS("consul"))
	add("AMQP", compAMQP, b.listenerAddress(compAMQP, "" /* configured */), hasTLS(compAMQP))
	if l, ok := b.catalog.listener(compAMQP).(skippedListener); ok {
		add("AMQP", compAMQP, l.note, false /* tls */)
	}
	add("Management", "amqp_management", b.listenerAddress(compManagement, b.cfg.Management.Listen), hasTLS(compAMQP))
	add("gRPC", compGRPC, b.listenerAddress(compGRPC, b.cfg.GRPC.Listen), hasTLS(compGRPC))
	add("OTLP gRPC", "otlp_grpc", b.listenerAddress(compOTLP, b.cfg.Traces.GRPCListen), hasTLS(compGRPC))
	add("DNS", "dns", b.listenerAddress(compDNS, b.cfg.DNS.Listen), false /* tls */)
	add("UDP push", "push", b.listenerAddress(compPush, b.cfg.Push.Listen), false /* tls */)

	nats := b.listenerAddress(compNATS, b.cfg.NATS.Listen)
	if nats != "" {
		add("NATS", "nats", nats, hasTLS("nats"))
		add("NATS WebSocket", "websocket", b.cfg.WebSocket.Listen, hasTLS("nats"))
		add("MQTT", "mqtt", b.cfg.MQTT.Listen, hasTLS("nats"))
	}
	if b.isCluster() {
		add("Node-to-node", "cluster", b.cfg.Cluster.Peer.Listen, !b.certs.Insecure())
	}
	if b.isCluster() && nats != "" {
		add("NATS routes", "nats_routes", b.cfg.NATS.Routes.Listen, !b.certs.Insecure())
	}
	return lines
}

// listenerAddress returns the bound address of a service's listener, or "" if it is disabled. It returns the
// configured address while the port is not open yet, as with NATS in a cluster.
func (b banner) listenerAddress(name, configured string) string {
	l := b.catalog.listener(name)
	if l == nil {
		return ""
	}
	if bound := l.Addr(); bound != nil {
		return bound.String()
	}
	return configured
}

// browserAddress returns the URL of the HTTP listener for a browser on this machine.
func (b banner) browserAddress() string {
	host := b.http.Addr().String()
	if at, ok := b.http.Addr().(*net.TCPAddr); ok && at.IP.IsUnspecified() {
		host = net.JoinHostPort("localhost", strconv.Itoa(at.Port))
	}
	if b.certs.TLS.Mode(compHTTP) == tlsdoor.Required {
		return "https://" + host
	}
	return "http://" + host
}
