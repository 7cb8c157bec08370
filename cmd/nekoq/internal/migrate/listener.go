package migrate

import (
	"context"
	"strings"
	"time"

	"nekoq/client"
	accessapi "nekoq/services/access/api"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/errs"
	"nekoq/services/operation"
	peerapi "nekoq/services/peer/api"
)

// nodeTimeout limits the wait for a node that has just failed, and still counts as alive.
const nodeTimeout = 5 * time.Second

// Listener is the listener of NekoQ to which the source's clients switch.
type Listener struct {
	AddressSetting, TLSSetting string // such as consul.listen and tls.consul
	ClientsUseTLS              bool
	ClientsUseCertificates     bool
}

// UsesTLS reports whether the options ask for TLS to the source.
func (o Options) UsesTLS() bool {
	switch strings.ToLower(urlScheme.FindString(o.URL)) {
	case "https://", "amqps://", "tls://", "wss://":
		return true
	}
	return o.TLS != nil
}

// Settings returns the settings of a NekoQ node, without the quotes around strings. An empty ID means any node.
func (r *Run) Settings(ctx context.Context, node string) (map[string]string, error) {
	list, err := client.Call(ctx, r.Client, &peerapi.GetSettings, peerapi.On(node))
	if err != nil {
		return nil, err
	}

	settings := map[string]string{}
	for _, s := range list.Settings {
		settings[s.Key] = strings.Trim(s.Value, `"'`)
	}
	return settings, nil
}

// inspectCertificates keeps data that only client certificates protect out of a NekoQ that is open to everyone.
func (r *Run) inspectCertificates(ctx context.Context) error {
	if r.Listener == nil || !r.Listener.ClientsUseCertificates {
		return nil
	}
	r.Report.Change("client certificates", "", "NekoQ never requires one, so only authentication keeps others out; "+
		"docs/run/tls.md says how a certificate identifies a user")

	self, err := client.Call(ctx, r.Client, &accessapi.GetSelf, &operation.Empty{})
	if err != nil || self.Enabled || r.AllowOpen {
		return err
	}
	return errs.New(errs.FailedPrecond, "the source takes client certificates, but NekoQ has no authentication, and would serve its data to everyone; "+
		"run `nekoq auth enable` first, or accept that with --allow-open")
}

// inspectListener reports the settings of each live node that would shut out the source's clients.
func (r *Run) inspectListener(ctx context.Context) error {
	if r.Listener == nil {
		return nil
	}
	cluster, err := client.Call(ctx, r.Client, &peerapi.GetCluster, &operation.Empty{})
	if err != nil {
		return err
	}

	for _, n := range cluster.Nodes {
		if !n.Alive {
			continue
		}

		nodeCtx, cancel := context.WithTimeout(ctx, nodeTimeout)
		settings, err := r.Settings(nodeCtx, n.ID)
		cancel()
		if err != nil {
			r.Notef("cannot check %s and %s on node %s: %s", r.Listener.AddressSetting, r.Listener.TLSSetting, n.ID, errs.From(err).Message)
			continue
		}
		r.Listener.report(r.Report, n.ID, settings)
	}
	return ctx.Err()
}

func (l *Listener) report(report *Report, node string, settings map[string]string) {
	inCluster := settings["mode"] == "cluster"
	if address := settings[l.AddressSetting]; address == "" || (address == "auto" && inCluster) {
		report.Leave("clients", "", "their listener is off on NekoQ's node %s; set %s there, and restart it", node, l.AddressSetting)
	}

	mode := settings[l.TLSSetting]
	if mode == tlsdoor.Auto || mode == "" {
		mode = tlsdoor.Off
		if inCluster && settings["insecure"] != "true" {
			mode = tlsdoor.Required
		}
	}

	switch {
	case l.ClientsUseTLS && mode == tlsdoor.Off:
		report.Change("TLS", "", "the source has it, but NekoQ's listener does not; set %s=required before the clients switch", l.TLSSetting)
	case l.ClientsUseTLS:
		report.Change("TLS", "", "clients must trust NekoQ's certificate before they switch")
	case mode == tlsdoor.Required:
		report.Change("TLS", "", "NekoQ requires it; give the clients TLS and NekoQ's CA before they switch, or set %s=optional", l.TLSSetting)
	}
}
