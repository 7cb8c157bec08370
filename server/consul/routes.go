package consul

import (
	"net/http"
	"strings"

	"nekoq/services/errs"
)

// route is an endpoint under /v1/. A path that ends with a slash is a prefix, and the rest becomes request.pathArg.
type route struct {
	method, path string
	handle       handler
	params       []param // in addition to commonParams and readParams
}

const (
	get = http.MethodGet
	put = http.MethodPut
	del = http.MethodDelete
)

// routes is searched in order, and the first match wins.
var routes = []route{
	{get, "agent/self", (*Door).agentSelf, nil},
	{
		get,
		"agent/members",
		(*Door).agentMembers,
		[]param{filterParam, {name: "wan", check: checkFlag}, {name: "segment", check: checkOneOf("", "_all")}},
	},
	{get, "agent/services", (*Door).agentServices, []param{filterParam}},
	{get, "agent/checks", (*Door).agentChecks, []param{filterParam}},
	{put, "agent/service/register", (*Door).registerService, []param{{name: "replace-existing-checks", check: checkFlag}}},
	{put, "agent/service/deregister/", (*Door).deregisterService, nil},
	{put, "agent/service/maintenance/", (*Door).setServiceMaintenance, maintenanceParams},
	{get, "agent/service/", (*Door).agentService, []param{{name: "hash"}}},
	{put, "agent/maintenance", (*Door).setAgentMaintenance, maintenanceParams},
	{get, "agent/health/service/id/", (*Door).agentHealthByID, formatParams},
	{get, "agent/health/service/name/", (*Door).agentHealthByName, formatParams},
	{put, "agent/check/register", (*Door).registerCheck, nil},
	{put, "agent/check/deregister/", (*Door).deregisterCheck, nil},
	{put, "agent/check/pass/", reportStatus("passing"), noteParams},
	{put, "agent/check/warn/", reportStatus("warning"), noteParams},
	{put, "agent/check/fail/", reportStatus("critical"), noteParams},
	{put, "agent/check/update/", (*Door).updateCheck, nil},

	{put, "catalog/register", (*Door).registerInCatalog, nil},
	{put, "catalog/deregister", (*Door).deregisterFromCatalog, nil},
	{get, "catalog/datacenters", (*Door).listDatacenters, nil},
	{get, "catalog/nodes", (*Door).listNodes, []param{filterParam, nodeMetaParam, nearParam}},
	{get, "catalog/node/", (*Door).getNode, []param{filterParam}},
	{get, "catalog/node-services/", (*Door).getNodeServices, []param{filterParam, mergeParam}},
	{get, "catalog/services", (*Door).listServices, []param{filterParam, nodeMetaParam}},
	{get, "catalog/service/", (*Door).getService, []param{filterParam, nodeMetaParam, nearParam, tagParam, mergeParam}},
	{
		get,
		"health/service/",
		(*Door).getHealth,
		[]param{filterParam, nodeMetaParam, nearParam, tagParam, mergeParam, {name: "passing", check: checkFlag}},
	},
	{get, "health/checks/", (*Door).listServiceChecks, []param{filterParam, nodeMetaParam, nearParam}},
	{get, "health/node/", (*Door).listNodeChecks, []param{filterParam}},
	{get, "health/state/", (*Door).listChecksByState, []param{filterParam, nodeMetaParam, nearParam}},
	{get, "status/leader", (*Door).getLeader, nil},
	{get, "status/peers", (*Door).listPeers, nil},

	{get, "kv/", (*Door).getKey, []param{{name: "recurse"}, {name: "keys"}, {name: "raw"}, {name: "separator"}, {name: "seperator"}}},
	{put, "kv/", (*Door).putKey, []param{casParam, {name: "flags", check: checkNumber}, {name: "acquire"}, {name: "release"}}},
	{del, "kv/", (*Door).deleteKey, []param{casParam, {name: "recurse"}}},
	{put, "txn", (*Door).runTxn, readParams},
	{put, "session/create", (*Door).createSession, nil},
	{put, "session/destroy/", (*Door).destroySession, nil},
	{put, "session/renew/", (*Door).renewSession, nil},
	{get, "session/info/", (*Door).getSession, nil},
	{get, "session/node/", (*Door).listNodeSessions, nil},
	{get, "session/list", (*Door).listSessions, nil},

	{get, "event/list", (*Door).respondEmptyList, []param{filterParam, {name: "name"}}},
	{get, "coordinate/nodes", (*Door).respondEmptyList, []param{nodeMetaParam, {name: "segment"}}},
	{get, "coordinate/datacenters", (*Door).respondEmptyList, nil},
}

// unsupportedPaths explains, by path prefix, why parts of Consul's API are not served.
var unsupportedPaths = []struct{ path, reason string }{
	{"event/fire", "instead of a user event, publish a message (docs/build/messaging.md)"},
	{"agent/connect", "NekoQ has no service mesh"},
	{"connect", "NekoQ has no service mesh"},
	{"health/connect", "NekoQ has no service mesh"},
	{"health/ingress", "NekoQ has no service mesh"},
	{"catalog/connect", "NekoQ has no service mesh"},
	{"config", "configuration entries belong to the service mesh, which NekoQ does not have"},
	{"discovery-chain", "NekoQ has no service mesh"},
	{"query", "instead of prepared queries, use tags, filter and areas"},
	{"acl", "use NekoQ's users, roles and tokens (docs/run/security.md)"},
	{"snapshot", "use nekoq backup (docs/run/backup.md)"},
	{"operator", "manage the cluster with nekoq cluster (docs/run/operations.md)"},
	{"agent", "this part of the agent API is not implemented"},
	{"coordinate", "NekoQ has no network coordinates"},
}

// findRoute returns the route of a request, and the rest of its path.
func findRoute(method, path string) (*route, string, error) {
	if method == http.MethodPost {
		method = put // some clients send POST instead of PUT
	}
	if method == http.MethodHead {
		method = get
	}

	pathMatched := false
	for i := range routes {
		r := &routes[i]
		rest, ok := strings.CutPrefix(path, r.path)
		takesName := strings.HasSuffix(r.path, "/")
		if !ok || (rest != "" && !takesName) {
			continue
		}
		if r.method != method {
			pathMatched = true
			if rest == "" && !takesName {
				break // an exact match must not fall through to a prefix route
			}
			continue
		}
		if takesName && rest == "" && r.path != "kv/" {
			return nil, "", errs.New(errs.InvalidArgument, "Missing name or ID after /v1/%s", path)
		}
		return r, rest, nil
	}

	if pathMatched {
		return nil, "", errs.New(errs.MethodNotAllowed, "method %s is not allowed for /v1/%s", method, path)
	}
	return nil, "", unknownRoute(path)
}

// unknownRoute returns the error for an unsupported path. Its status is 501, because clients would
// mistake 404 for a missing key or service.
func unknownRoute(path string) error {
	for _, r := range unsupportedPaths {
		if path == r.path || strings.HasPrefix(path, r.path+"/") {
			return unsupportedError("/v1/" + path + " is not supported: " + r.reason + ". See docs/migrate/consul-dns.md")
		}
	}
	return unsupportedError("Invalid URL path: /v1/" + path + " is not supported. See docs/migrate/consul-dns.md for the supported endpoints")
}
