package consul

import (
	"net/http"
	"strings"

	"nekoq/services/errs"
)

// route is one path below /v1/. One that ends with a slash takes what follows.
type route struct {
	method, path string
	do           handler
}

const (
	get = http.MethodGet
	put = http.MethodPut
	del = http.MethodDelete
)

// routes are looked through from the top.
var routes = []route{
	{get, "agent/self", (*Door).agentSelf},
	{get, "agent/members", (*Door).agentMembers},
	{get, "agent/services", (*Door).agentServices},
	{get, "agent/checks", (*Door).agentChecks},
	{put, "agent/service/register", (*Door).registerService},
	{put, "agent/service/deregister/", (*Door).deregisterService},
	{put, "agent/service/maintenance/", (*Door).maintainService},
	{get, "agent/service/", (*Door).agentService},
	{put, "agent/maintenance", (*Door).maintainAgent},
	{get, "agent/health/service/id/", (*Door).agentHealthByID},
	{get, "agent/health/service/name/", (*Door).agentHealthByName},
	{put, "agent/check/register", (*Door).registerCheck},
	{put, "agent/check/deregister/", (*Door).deregisterCheck},
	{put, "agent/check/pass/", reportStatus("passing")},
	{put, "agent/check/warn/", reportStatus("warning")},
	{put, "agent/check/fail/", reportStatus("critical")},
	{put, "agent/check/update/", (*Door).updateCheck},

	{get, "catalog/datacenters", (*Door).listDatacenters},
	{get, "catalog/nodes", (*Door).listNodes},
	{get, "catalog/node/", (*Door).getNode},
	{get, "catalog/node-services/", (*Door).getNodeServices},
	{get, "catalog/services", (*Door).listServices},
	{get, "catalog/service/", (*Door).getService},
	{get, "health/service/", (*Door).getHealth},
	{get, "health/checks/", (*Door).listServiceChecks},
	{get, "health/node/", (*Door).listNodeChecks},
	{get, "health/state/", (*Door).listChecksByState},
	{get, "status/leader", (*Door).getLeader},
	{get, "status/peers", (*Door).listPeers},

	{get, "kv/", (*Door).getKey},
	{put, "kv/", (*Door).putKey},
	{del, "kv/", (*Door).deleteKey},
	{put, "txn", (*Door).runTxn},
	{put, "session/create", (*Door).createSession},
	{put, "session/destroy/", (*Door).destroySession},
	{put, "session/renew/", (*Door).renewSession},
	{get, "session/info/", (*Door).getSession},
	{get, "session/node/", (*Door).listNodeSessions},
	{get, "session/list", (*Door).listSessions},

	{get, "event/list", answerNothing},
	{get, "coordinate/nodes", answerNothing},
	{get, "coordinate/datacenters", answerNothing},
}

// reasons say why something of Consul's is not served, by the beginning of its path.
var reasons = []struct{ path, why string }{
	{"catalog/register", "register a service at agent/service/register, from the machine where it is or with the header X-NekoQ-Agent"},
	{"catalog/deregister", "deregister a service at agent/service/deregister/ID, from the machine that registered it or with the header X-NekoQ-Agent"},
	{"event/fire", "there are no user events; publish a message instead (docs/messages.md)"},
	{"agent/connect", "there is no service mesh"},
	{"connect", "there is no service mesh"},
	{"health/connect", "there is no service mesh"},
	{"health/ingress", "there is no service mesh"},
	{"catalog/connect", "there is no service mesh"},
	{"config", "there is no service mesh, whose settings these are"},
	{"discovery-chain", "there is no service mesh"},
	{"query", "there are no prepared queries; tags, filter and areas do what most of them do"},
	{"acl", "users, rules and tokens are NekoQ's own (docs/security.md)"},
	{"snapshot", "save the state with nekoq's own commands (docs/operations.md)"},
	{"operator", "see to the cluster with nekoq's own commands (docs/operations.md)"},
	{"agent", "this part of an agent is not served"},
	{"coordinate", "there are no network coordinates"},
}

// findRoute gives the handler of a path, and what follows its route.
func findRoute(method, path string) (handler, string) {
	if method == http.MethodPost {
		method = put // some clients post what others put
	}
	if method == http.MethodHead {
		method = get
	}

	known := false
	for i := range routes {
		r := &routes[i]
		rest, ok := strings.CutPrefix(path, r.path)
		if !ok || rest != "" && !strings.HasSuffix(r.path, "/") || rest == "" && strings.HasSuffix(r.path, "/") && r.path != "kv/" {
			continue
		}
		if r.method == method {
			return r.do, rest
		}
		if known = true; rest == "" {
			break // this path and no other
		}
	}

	return refuseRoute(known, method, path), ""
}

// refuseRoute answers what is not served with the reason: 501, so that nobody takes it for a
// mistake of his own.
func refuseRoute(known bool, method, path string) handler {
	return func(*Door, *request) error {
		if known {
			return errs.New(errs.MethodNotAllowed, "%s is not a method of /v1/%s", method, path)
		}
		for _, r := range reasons {
			if path == r.path || strings.HasPrefix(path, r.path+"/") {
				return notServed("/v1/" + path + " is not served: " + r.why + ". See docs/discovery-dns-consul.md")
			}
		}
		return notServed("/v1/" + path + " is not served. See docs/discovery-dns-consul.md for what is")
	}
}
