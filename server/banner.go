package server

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"nekoq/services/doors/tlsdoor"
	"nekoq/services/telemetry"
)

// bannerLine is one fact of the banner. key is its attribute in a JSON log.
type bannerLine struct{ label, key, value string }

// printBanner reports where the node listens, once everything has started. A JSON log, or a logger
// of the embedding application, gets the same facts as one record.
func (a *App) printBanner() {
	if !a.log.Enabled(context.Background(), slog.LevelInfo) {
		return
	}

	lines := a.bannerLines()
	if !a.process || a.deps.Logger != nil || a.cfg.Telemetry.LogFormat == telemetry.FormatJSON {
		attrs := []any{"version", version, "mode", a.cfg.Mode, "node", a.cfg.Node.ID}
		for _, l := range lines {
			attrs = append(attrs, l.key, l.value)
		}
		a.log.Info("started", attrs...)
		return
	}

	mode := "LocalSwitch"
	if a.cluster() {
		mode = "cluster node " + a.cfg.Node.ID
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\nNekoQ %s (%s)\n\n", version, mode)
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, l := range lines {
		fmt.Fprintf(w, "  %s\t%s\n", l.label, l.value)
	}
	_ = w.Flush() // a strings.Builder does not fail
	a.tele.Print(b.String() + "\n")
}

func (a *App) bannerLines() []bannerLine {
	dir := a.dataDir
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	if a.temporary {
		dir += " (temporary)"
	}

	authentication := "enabled"
	switch {
	case a.access.IsOff():
		authentication = "disabled"
	case a.cfg.Auth.Required:
		authentication = "required"
	}

	return append(a.listenerLines(), bannerLine{"Data directory", "data_dir", dir}, bannerLine{"Authentication", "authentication", authentication})
}

// listenerLines has one line for each listener that is enabled.
func (a *App) listenerLines() (lines []bannerLine) {
	if a.deps.InProcess {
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
	hasTLS := func(listener string) bool { return a.tls.Mode(listener) != tlsdoor.Off }

	if a.cfg.Services.Portal {
		add("Portal", "portal", a.portalAddress(), false)
	}
	add("HTTP API", compHTTP, a.HTTPAddr().String(), hasTLS(compHTTP))
	add("Client port", compNative, a.NativeAddr().String(), hasTLS(compNative))
	add("etcd", "etcd", a.listenerAddress("etcd", a.cfg.Etcd.Listen), hasTLS("etcd"))
	add("Consul", "consul", a.listenerAddress("consul", a.cfg.Consul.Listen), hasTLS("consul"))
	add("gRPC", grpcDoor.name, a.listenerAddress(grpcDoor.name, a.cfg.GRPC.Listen), hasTLS(grpcDoor.name))
	add("OTLP gRPC", "otlp_grpc", a.listenerAddress(otlpDoor.name, a.cfg.Traces.GRPCListen), hasTLS(grpcDoor.name))
	add("DNS", "dns", a.listenerAddress("dns", a.cfg.DNS.Listen), false)
	add("UDP push", "push", a.listenerAddress(pushDoor.name, a.cfg.Push.Listen), false)

	nats := a.listenerAddress(natsDoor.name, a.cfg.NATS.Listen)
	if nats != "" {
		add("NATS", "nats", nats, hasTLS("nats"))
		add("NATS WebSocket", "websocket", a.cfg.WebSocket.Listen, hasTLS("nats"))
		add("MQTT", "mqtt", a.cfg.MQTT.Listen, hasTLS("nats"))
	}
	if a.cluster() {
		add("Node-to-node", "cluster", a.cfg.Cluster.Peer.Listen, !a.insecure())
	}
	if a.cluster() && nats != "" {
		add("NATS routes", "nats_routes", a.cfg.NATS.Routes.Listen, !a.insecure())
	}
	return lines
}

// listenerAddress is the bound address of a service's listener, or "" if it is disabled. It is the
// configured address while the port is not open yet, as with NATS in a cluster.
func (a *App) listenerAddress(name, configured string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	bound, started := a.doorAddrs[name]
	switch {
	case !started:
		return ""
	case bound == nil:
		return configured
	}
	return bound.String()
}
