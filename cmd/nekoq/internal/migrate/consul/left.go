package consul

import (
	"cmp"
	"context"
	"errors"
	"regexp"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/services/errs"
)

const noMesh = "NekoQ has no service mesh"

// feature is a list of objects that do not move.
type feature struct {
	kind, path, reason string
	builtIn            string // the name of an object that always exists
}

func unsupportedFeatures(acls bool) []feature {
	features := []feature{
		{kind: "prepared query", path: "query", reason: "NekoQ has no prepared queries; look up the service by name and tag"},
		{kind: "intention", path: "connect/intentions", reason: noMesh},
		{kind: "peering", path: "peerings", reason: "NekoQ has no cluster peering"},
		{kind: "namespace", path: "namespaces", reason: "only the default namespace moves", builtIn: "default"},
		{kind: "partition", path: "partitions", reason: "only the default partition moves", builtIn: "default"},
	}
	if acls {
		features = append(features, feature{kind: "auth method", path: "acl/auth-methods", reason: "NekoQ has no `consul login` and no binding rules"})
	}

	// Consul lists config entries only by kind. Those of the kind service-intentions are among the intentions.
	for _, kind := range []string{
		"api-gateway", "control-plane-request-limit", "exported-services", "file-system-certificate", "http-route", "ingress-gateway",
		"inline-certificate", "jwt-provider", "mesh", "proxy-defaults", "rate-limit", "sameness-group", "service-defaults",
		"service-resolver", "service-router", "service-splitter", "tcp-route", "terminating-gateway",
	} {
		features = append(features, feature{kind: kind + " entry", path: "config/" + kind, reason: noMesh + " and no config entries"})
	}
	return features
}

// leftObject has the fields that name the objects of all features.
type leftObject struct {
	Name                        string
	SourceName, DestinationName string                   // of an intention
	Service                     struct{ Service string } // of a prepared query
}

// name never returns an ID, since that of a prepared query is enough to run it.
func (o *leftObject) name() string {
	switch {
	case o.SourceName != "":
		return o.SourceName + " to " + o.DestinationName
	case o.Service.Service != "":
		return cmp.Or(o.Name, "unnamed, for "+o.Service.Service)
	}
	return o.Name
}

// absentFeature matches the errors of a Consul whose version, edition or settings lack a feature. Most
// have the status 500, like an outage.
var absentFeature = regexp.MustCompile(`(?i)invalid config entry kind|must be enabled|enterprise`)

func isAbsent(err error) bool {
	cause, ok := errors.AsType[*statusError](err)
	return ok && (errs.Has(err, errs.NotFound) || absentFeature.MatchString(cause.text))
}

// reportLeft names what does not move, apart from keys, instances and tokens.
func (s *source) reportLeft(ctx context.Context, run *migrate.Run) error {
	for _, f := range unsupportedFeatures(s.agent.DebugConfig.ACLsEnabled) {
		_, err := each(ctx, s.client, f.path, func(o *leftObject) error {
			if f.builtIn == "" || o.Name != f.builtIn {
				run.Report.Leave(f.kind, o.name(), "%s", f.reason)
			}
			return nil
		})
		if err != nil && !isAbsent(err) {
			return err
		}
	}

	_, err := each(ctx, s.client, "catalog/datacenters", func(name *string) error {
		if *name != s.agent.Config.Datacenter {
			run.Report.Leave("data centre", *name, "only the agent's own data centre moves; migrate this one to another NekoQ")
		}
		return nil
	})
	if err != nil {
		return err
	}

	// NekoQ's settings may shut out clients.
	settings, err := readSettings(ctx, run)
	if err != nil {
		return err
	}

	if name := settings["consul.datacenter"]; name != s.agent.Config.Datacenter {
		run.Report.Leave("data centre name", s.agent.Config.Datacenter,
			"NekoQ calls it %q, so requests and DNS queries that name it would fail; set consul.datacenter on every node", name)
	}
	return nil
}

// readSettings returns the settings of one NekoQ node.
func readSettings(ctx context.Context, run *migrate.Run) (map[string]string, error) {
	return migrate.Fetch(ctx, run, func() (map[string]string, error) { return run.Settings(ctx, "") })
}
