package coordination

import (
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/slow"
	"nekoq/services/testkit/wait"
)

var (
	seed  = flag.Uint64("consul.seed", 1, "seed of the random requests to Consul")
	steps = flag.Int("consul.steps", 200, "number of random changes in each comparison with Consul")
)

// TestSameAsConsul sends the same requests to a real Consul agent and to us. After each random step and
// each restart, it also compares how the indexes have moved.
func TestSameAsConsul(t *testing.T) {
	slow.Test(t, "needs Consul")
	t.Parallel()
	p := startDurablePair(t)
	p.run("services", randomServices)
	p.run("keys", randomKeys)
	p.run("filters", compareFilters)
	p.run("bad input", compareBadInput)
	p.run("checks", compareChecks)
	p.run("checks of sessions", compareSessionRequests)
	p.run("ends of sessions", compareSessionEnds)
	p.run("differences in the manual", compareManual)
}

type dice struct{ *rand.Rand }

func newDice() dice { return dice{rand.New(rand.NewPCG(*seed, 0))} }

func (d dice) pick(from ...string) string { return from[d.IntN(len(from))] }

// object writes a JSON object of the fields that are not empty.
func object(fields ...string) string {
	var set []string
	for _, field := range fields {
		if field != "" {
			set = append(set, field)
		}
	}
	return "{" + strings.Join(set, ",") + "}"
}

func (d dice) check(more ...string) string {
	return object(append(more, d.pick(`"TTL":"1h"`, `"ttl":"720h"`), d.pick("", `"Notes":"n"`), d.pick("", `"Status":"passing"`, `"Status":"warning"`),
		d.pick("", "", `"OutputMaxSize":4`), d.pick("", `"deregister_critical_service_after":"1h"`))...)
}

func (d dice) service(id string) string {
	named := `"CheckID":"` + id + `-disk"`
	return object(`"ID":"`+id+`"`, `"Name":"`+strings.TrimRight(id, "12")+`"`, d.pick("", `"Port":80`, `"port":8080`),
		d.pick("", `"Address":"10.0.0.1"`, `"Address":"fd00::1"`, `"Address":"web.example"`),
		d.pick("", `"Tags":null`, `"Tags":["b","a"]`, `"Tags":["a","","rule=`+strings.Repeat("x", 300)+`"]`),
		d.pick("", `"Meta":{}`, `"Meta":{"team_name":"x"}`), d.pick("", `"Weights":{"Passing":60000,"Warning":0}`, `"Weights":{"Passing":3,"Warning":2}`),
		d.pick("", `"enable_tag_override":false`), d.pick("", `"TaggedAddresses":{"wan":{"Address":"192.0.2.1","Port":1}}`),
		d.pick("", `"Check":{}`, `"Check":`+d.check(), `"Check":`+d.check(named, `"Name":"disk"`)),
		d.pick("", "", `"Checks":[`+d.check()+`]`, `"Checks":[`+d.check()+`,`+d.check(`"CheckID":"`+id+`-queue"`)+`]`))
}

func randomServices(p pair) {
	d := newDice()
	indexes := p.trackIndexes("health/service/web", "catalog/service/db", "health/checks/db", "health/state/any", "catalog/services", "catalog/nodes", "catalog/node/"+machine)
	for step := range *steps {
		id, name := d.pick("web1", "web2", "db"), d.pick("web", "db", "none")
		check := d.pick("service:"+id, "service:"+id+":1", id+"-disk", id+"-queue", id+"-added")
		exists := func(in, key string) bool {
			return strings.Contains(p.theirs.send(p.T, "GET agent/"+in).body, `"`+key+`":{`)
		}

		switch d.IntN(12) {
		case 0, 1, 2:
			p.same("PUT agent/service/register" + d.pick("", "", "?replace-existing-checks=true", "?replace-existing-checks=false") + " " + d.service(id))
		case 3, 4:
			p.same("PUT agent/check/register " + d.check(`"ID":"`+check+`"`, `"Name":"added"`, `"ServiceID":"`+id+`"`))
		case 5, 6:
			p.same("PUT agent/check/" + d.pick("pass/", "warn/", "fail/") + check + d.pick("", "?note=ok", "?note=a+longer+note"))
		case 7:
			p.same("PUT agent/check/update/" + check + " " + object(`"Status":"`+d.pick("passing", "critical", "fine")+`"`, `"Output":"`+strings.Repeat("o", d.IntN(6000))+`"`))
		case 8:
			p.same("PUT agent/service/maintenance/" + id + "?enable=" + d.pick("true", "1&reason=moving", "false", "0"))
		case 9:
			p.same("PUT agent/maintenance?enable=" + d.pick("true", "true&reason=reboot", "false", "false", "false"))
		case 10:
			if exists("checks", check) {
				p.same("PUT agent/check/deregister/" + check)
			}
		case 11:
			if exists("services", id) {
				p.same("PUT agent/service/deregister/" + id)
			}
		}

		options := d.pick("", "?stale", "?consistent&dc=dc1", "?tag=a", "?tag=a&tag=B", "?tag=", "?near=_agent", "?node-meta=rack:", "?wait=1s")
		p.same("GET agent/checks", "GET health/service/"+name+options, "GET "+d.pick(
			"agent/services", "agent/service/"+id, "agent/health/service/id/"+id, "agent/health/service/name/"+name, "agent/health/service/id/"+id+"?format=text",
			"catalog/services", "catalog/service/"+name+options, "catalog/nodes", "catalog/node/"+machine, "catalog/node-services/"+machine,
			"health/service/"+name+"?passing"+d.pick("", "=1", "=false"), "health/checks/"+name, "health/node/"+machine, "health/state/"+d.pick("any", "passing", "warning", "critical"),
		))
		indexes.check(step%20 == 0) // our catalog takes up to a second to wake a query
	}
	p.same("PUT agent/maintenance?enable=false")
	indexes.check(true)

	// The last change before the restart is a removal, of which the remaining instances show nothing.
	p.same(`PUT agent/service/register?replace-existing-checks=true {"Name":"web","ID":"web1"}`, `PUT agent/service/register {"Name":"web","ID":"web2"}`,
		`PUT agent/service/register?replace-existing-checks=true {"Name":"db"}`, "PUT agent/service/deregister/web2")
	indexes.check(true)
	indexes.restart()
	p.same("PUT agent/service/deregister/web1")
	indexes.check(true)
}

// createSession gives a session the same placeholder on both sides.
func (p pair) createSession(placeholder, body string) {
	for _, s := range []*consulServer{p.theirs, p.ours} {
		var created struct{ ID string }
		res := s.send(p.T, "PUT session/create "+body)
		require.NoError(p, json.Unmarshal([]byte(res.body), &created), res)
		s.names = append(s.names, placeholder, created.ID)
	}
}

// sameAtIndex is same for a request in which INDEX stands for the ModifyIndex of a key.
func (p pair) sameAtIndex(key, request string) {
	var responses []consulResponse
	for _, s := range []*consulServer{p.theirs, p.ours} {
		pairs := []struct{ ModifyIndex uint64 }{{}}
		if res := s.send(p.T, "GET kv/"+key); res.status == http.StatusOK {
			require.NoError(p, json.Unmarshal([]byte(res.body), &pairs))
		}
		responses = append(responses, s.send(p.T, strings.ReplaceAll(request, "INDEX", strconv.FormatUint(pairs[0].ModifyIndex, 10))))
	}
	require.NoError(p, compare(request, responses[0], responses[1]), "%s\nConsul: %v\nours:   %v", request, responses[0], responses[1])
}

func randomKeys(p pair) {
	d := newDice()
	p.same("GET kv/?keys", "GET kv/?recurse", "GET session/list", "GET event/list", "GET catalog/datacenters")

	sessions := []string{"", ""}
	indexes := p.trackIndexes("kv/a", "kv/a/b", "kv/none", "kv/?recurse", "kv/a/?recurse", "kv/a?keys&separator=/", "session/list")
	for step := range *steps {
		if step == *steps/2 {
			indexes.restart()
		}

		key, value := d.pick("a", "a/", "a/b", "a/b/c", "ab", "z"), "v"+strconv.Itoa(step)
		prefix, index, at := d.pick("", "a", "a/", "a/b/", "q"), d.pick("INDEX", "INDEX", "0", "999999"), d.IntN(2)
		if sessions[at] == "" {
			sessions[at] = fmt.Sprintf("SESSION%d.", step)
			p.createSession(sessions[at], object(`"LockDelay":"0s"`, d.pick("", `"Name":"n"`), d.pick("", `"TTL":"1h"`), d.pick("", `"Behavior":"delete"`), d.pick("", `"NodeChecks":[]`)))
		}
		session := sessions[at]

		switch d.IntN(10) {
		case 0, 1, 2, 3:
			request := "PUT kv/" + key + "?" + d.pick("", "flags=7", "cas="+index, "acquire="+session, "acquire="+session, "release="+session) + " " + value
			p.sameAtIndex(key, request)
			indexes.check(true)
			p.sameAtIndex(key, request) // changes nothing
		case 4:
			p.sameAtIndex(key, "DELETE kv/"+d.pick(key, key+"?cas="+index, prefix+"?recurse"))
		case 5:
			p.same("PUT session/renew/"+session, "PUT session/destroy/"+session, "PUT session/renew/"+session, "PUT kv/"+key+"?acquire="+session)
			sessions[at] = ""
		default:
			var ops []string
			for i := range 1 + d.IntN(4) {
				verb, of := d.pick("set", "set", "set", "cas", "lock", "unlock", "get", "get-tree", "check-index", "check-session", "check-not-exists", "delete", "delete-cas", "delete-tree"), key
				if verb == "delete-tree" || (verb == "get-tree" && prefix != "") {
					of = prefix
				}
				data := base64.StdEncoding.EncodeToString([]byte(value + strconv.Itoa(i)))
				ops = append(ops, fmt.Sprintf(`{"KV":{"Verb":%q,"Key":%q,"Value":%q,"Flags":%d,"Index":%s,"Session":%q}}`, verb, of, data, d.IntN(2), index, session))
			}
			p.sameAtIndex(key, "PUT txn ["+strings.Join(ops, ",")+"]")
		}

		p.same("GET kv/?recurse", "GET "+d.pick(
			"kv/"+key, "kv/"+key+"?raw", "kv/"+prefix+"?recurse&stale&max_stale=1s", "kv/"+prefix+"?keys", "kv/"+prefix+"?keys&separator=/", "kv/"+prefix+"?keys&seperator=b",
			"session/list", "session/info/"+session, "session/node/"+machine,
		))
		indexes.check(true)
	}
}

func compareFilters(p pair) {
	p.same(
		`PUT agent/service/register {"Name":"shop","ID":"s1","Port":80,"Tags":["a"],"Meta":{"v":"1"},"Address":"10.0.0.1","Checks":[{"TTL":"1h"},{"TTL":"1h","Status":"passing"}]}`,
		`PUT agent/service/register {"Name":"shop","ID":"s2","Port":81,"Check":{"TTL":"1h","Status":"passing"}}`,
	)

	for route, filters := range map[string][]string{
		"health/service/shop": {
			`Checks.Status == critical`, `Checks.Status != passing`, `not Checks.Status == critical`, `a in Checks.ServiceTags`, `a not in Checks.ServiceTags`,
			`Checks is empty`, `Checks.CheckID matches ":2$"`, `Checks.Status not matches pass`, `Checks.Name contains shop and Service.Port != 80`,
			`Service.Kind == ""`, `Service.Connect.Native == false`, `Service.Proxy.DestinationServiceName != x`, `Service.Proxy.Upstreams.DestinationName == x`,
			`Service.Meta.v == 1 or Service.Port == 81`, `Service.Meta.v != 1`, `Service.Meta["x"] == ""`, `v in Service.Meta`, `Service.Tags is not empty`,
			`Service.TaggedAddresses.lan_ipv4.Port == 80`, `Service.TaggedAddresses.wan.Port != 1`, `Service.Weights.Passing == 1`, `Node.Node == "` + machine + `"`,
			`Service.Tags == a`, `Service.Port == x`, `Checks.Colour == red`, `Service.ID ==`, `Service.ID matches "("`,
		},
		"health/service/none":              {`Checks.Status == critical`, `Colour == red`},
		"catalog/service/shop":             {`ServiceKind != "connect-proxy"`, `ServiceConnect.Native == true`, `ServiceProxy.LocalServicePort == 0`, `a in ServiceTags`, `ServiceMeta.v == 1`, `Port == 80`},
		"health/checks/shop":               {`Status == passing`, `ServiceID == s2`, `Service.ID == s2`},
		"health/state/critical":            {`ServiceName == shop`},
		"health/node/" + machine:           {`ServiceID == ""`},
		"catalog/nodes":                    {`Address == "127.0.0.1"`, `Meta.rack == a`},
		"catalog/node/" + machine:          {`Port == 81`, `Colour == red`},
		"catalog/node-services/" + machine: {`Service == shop`},
		"agent/services":                   {`Service == shop and Kind == ""`},
		"agent/checks":                     {`ServiceID == s1 and Status == critical`},
	} {
		for _, filter := range filters {
			p.same("GET " + route + "?filter=" + url.QueryEscape(filter))
		}
	}
}

func compareBadInput(p pair) {
	for _, route := range []string{"health/service/shop", "health/checks/shop", "health/state/any", "catalog/service/shop", "catalog/services", "catalog/nodes", "kv/a", "session/list"} {
		for _, query := range []string{"wait=30", "index=1&wait=30", "index=-1", "index=x", "stale&consistent", "cached&consistent", "max_stale=x", "dc=nowhere"} {
			p.same("GET " + route + "?" + query)
		}
	}

	for _, fields := range []string{
		`"Colour":1`, `"Port":"80"`, `"Address":"0.0.0.0"`, `"Weights":{"Passing":0}`, `"Weights":{"Passing":1,"Warning":-1}`, `"Weights":{"Passing":70000}`,
		`"Check":{"TTL":"1m","Colour":1}`, `"Check":{"TTL":"1"}`, `"Check":{"TTL":"1m","Status":"fine"}`, `"Check":{"Notes":"n"}`, `"Check":{"Interval":"1s"}`, `"Checks":[{}]`,
		`"Check":{"TCP":"127.0.0.1:0"}`, `"Check":{"TTL":"1m","Interval":"1s"}`, `"Check":{"TTL":"1m","OutputMaxSize":-1}`,
	} {
		p.same(`PUT agent/service/register {"Name":"bad",`+fields+`}`, "GET agent/service/bad")
	}

	p.same(
		"GET health/service/shop?passing=maybe", "GET health/service/", "GET catalog/service/", "GET kv/", "GET health/service/no%20such%20name", "GET health/state/unknown",
		"GET catalog/node/none", "GET catalog/node-services/none", "GET agent/service/register", "DELETE catalog/services",
		`PUT agent/service/register {}`, `PUT agent/check/register {"ID":"c","ServiceID":"s1","TTL":"1m"}`, `PUT agent/check/register {"Name":"c","ServiceID":"s1"}`,
		"PUT agent/service/maintenance/s1", "PUT agent/service/maintenance/s1?enable", "PUT agent/maintenance?enable=maybe",
		"PUT kv/new?cas= v", "PUT kv/new?flags=x v", "PUT kv/new?acquire= v", "PUT kv/new?cas=0&release=x v", "PUT kv/new?dc=nowhere v", "GET kv/new",
		"DELETE kv/", "DELETE kv/a?recurse&cas=1", "DELETE kv/?recurse&dc=nowhere", "GET kv/?recurse",
		`PUT txn [{"KV":{"Verb":"guess","Key":"a"}}]`, `PUT txn [{"KV":{"Verb":"set"}}]`, `PUT txn []`, `PUT txn?dc=nowhere []`,
		`PUT session/create {"TTL":"1s"}`, `PUT session/create {"Behavior":"keep"}`, `PUT session/create?dc=nowhere`,
	)
}

// compareChecks lets both sides run checks against one server, and waits for the same statuses.
func compareChecks(p pair) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, "/", http.StatusMovedPermanently)
		case "/busy":
			w.WriteHeader(http.StatusTooManyRequests)
		case "/hangs":
			<-r.Context().Done()
		case "/strict":
			if r.Method != http.MethodPost || r.Header.Get("X-Key") != "k" || r.Host != "shop.example" || r.ContentLength != 2 {
				w.WriteHeader(http.StatusForbidden)
			}
		}
	}))
	defer web.Close()

	want := map[string]string{}
	var checks []string
	add := func(id, status, fields string) {
		want[id] = status
		checks = append(checks, `{"CheckID":"`+id+`",`+strings.ReplaceAll(fields, "WEB", web.Listener.Addr().String())+`}`)
	}
	add("moved", "passing", `"HTTP":"http://WEB/moved","Interval":"100ms","Timeout":"1m"`)
	add("busy", "warning", `"HTTP":"http://WEB/busy","Interval":"1s"`)
	add("hangs", "critical", `"HTTP":"http://WEB/hangs","Interval":"1s","Timeout":"50ms","Status":"passing"`)
	add("strict", "passing", `"HTTP":"http://WEB/strict","Interval":"1s","Method":"POST","Body":"{}","Header":{"X-Key":["k"],"Host":["shop.example"]}`)
	add("port", "passing", `"TCP":"WEB","Interval":"1s"`)
	add("long", "passing", `"TTL":"1h","Status":"passing"`)
	add("short", "critical", `"TTL":"300ms","Status":"passing"`)
	p.same(`PUT agent/service/register {"Name":"checked","Checks":[` + strings.Join(checks, ",") + `]}`)

	for _, s := range []*consulServer{p.theirs, p.ours} {
		wait.NoError(p, "the statuses of the checks", func() error {
			if got := statuses(p.T, s, "checked"); fmt.Sprint(got) != fmt.Sprint(want) {
				return fmt.Errorf("%s has %v, want %v", s.addr, got, want)
			}
			return nil
		})
	}
	p.same("GET agent/checks?filter=CheckID==short", "PUT agent/check/pass/port", "PUT agent/service/deregister/checked")
}

// statuses returns the status of each check of a service.
func statuses(t *testing.T, s *consulServer, service string) map[string]string {
	t.Helper()
	var checks []struct{ CheckID, Status string }
	res := s.send(t, "GET health/checks/"+service)
	require.NoError(t, json.Unmarshal([]byte(res.body), &checks), res)

	out := map[string]string{}
	for _, c := range checks {
		out[c.CheckID] = c.Status
	}
	return out
}

// compareManual sends the request of each row in the manual's table of differences.
func compareManual(p pair) {
	manual, err := os.ReadFile("../../docs/reference/consul-dns.md")
	require.NoError(p, err)
	rows := regexp.MustCompile("(?m)^\\| `((?:GET|PUT|DELETE) [^`]+)` \\| (\\d{3}) \\| (\\d{3}) \\|").FindAllStringSubmatch(string(manual), -1)
	require.Greater(p, len(rows), 10)

	p.same(`PUT agent/service/register {"Name":"web","ID":"web"}`)
	for _, row := range rows {
		theirs, ours := p.theirs.send(p.T, row[1]), p.ours.send(p.T, row[1])
		require.Equal(p, row[2:], []string{strconv.Itoa(theirs.status), strconv.Itoa(ours.status)}, "%s\nConsul: %v\nours:   %v", row[1], theirs, ours)
		require.Error(p, compare(row[1], theirs, ours), "%s is no difference", row[1])
	}
}
