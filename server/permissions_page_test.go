package server_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	hosts "nekoq/hosts/api"
	"nekoq/services/access/policy"
	"nekoq/services/auth"
	"nekoq/services/operation"
	keys "nekoq/warehouse/api"
)

const (
	permissionsPage = "../docs/reference/permissions.md"
	// denialsBegin starts the end of the page, which TestDenyRulesApplyOnEveryListener writes.
	denialsBegin = "<!-- denials: written by TestDenyRulesApplyOnEveryListener -->\n"
)

// permissionSection is a table of the page. Its notes have ~ in place of backquotes.
type permissionSection struct {
	title    string
	prefixes []string // of the names of its operations
	notes    string
}

const permissionsHead = `# Permissions

<!-- Generated from the operations by "make fix-golden" (server/permissions_page_test.go). Do not edit. -->

This page lists the permission that each operation requires. Put ~allow~ before a permission to get a [rule](../run/security.md). Operations have the same names in transaction steps and, with hyphens, in the OpenAPI document (~/docs~). A test checks that each row is sufficient and that less is not.

- ~read~ includes ~watch~, and ~write~ includes ~delete~, ~draft~, ~publish~ and ~consume~. ~admin~ includes none of them.
- Upper-case words stand for names in the request. A row "with" a field applies when the request sets that field.
- A request that names no area, prefix or queue covers all of them and requires ~KIND/*~. Most lists return the permitted items instead of an error.
- "authenticated" means any authenticated user. An unauthenticated client qualifies if a rule of the user ~anonymous~ allows it anything.
- A row "with" a field has the route of the row above. Any other operation without a route is available only on the client port.
`

var permissionSections = []permissionSection{
	{"Key-value store", []string{"warehouse"}, `- A transaction requires the permissions of every operation in both branches, and ~read~ on the keys in its conditions. A fencing token requires ~read~ on its lock, election or key.
- A dry run requires ~read~ on the keys that it names. Copying a key that has a lease or a TTL requires ~delete~ on the target.
- Revoking a lease also requires ~delete~ on its keys and ~write~ on its locks and elections. The lease of a job worker requires ~admin worker~.
- Keeping a lease alive also requires ~write~ on everything attached to it. Its holder, the user who granted it, needs none on what others have attached.
- Until the holder has attached something, other users need ~admin lease~ to renew or revoke the lease.`},
	{"Areas", []string{"areas"}, `Moving an area also requires ~admin~ on every area that it leaves. A user with a deny rule on an area cannot move another area out of it, or delete one below it.`},
	{"Configuration centre", []string{"config"}, `Writing a reference requires ~read~ on the referenced item, and so does publishing, promoting, validating or rolling back to a stored content that has one. Reading a key that begins with ~_~ requires ~admin~.`},
	{"Discovery", []string{"naming"}, `A heartbeat requires the permission for one of the client's services. Deregistering a client requires it for all of them. Another user's client or ephemeral instance requires ~admin~ on the service.`},
	{"Messaging", []string{"mq"}, `Either ~publish~ or ~delete~ allows cancelling a queue's delayed message, unless a rule denies one of them. A rule that denies ~publish~ or ~consume~ also denies the operations that require ~write~ on the queue.

Updating a queue with ~when_full: drop_oldest~, ~dead_letters: drop~ or a dead-letter limit requires ~delete~, as ~ttl~ does. The default limits on the dead letters of expired messages follow ~max_messages~ and ~max_bytes~, which ~admin~ may change. The same rules apply to [NATS](../migrate/nats-mqtt.md) and [MQTT](../migrate/mqtt.md) clients. Subjects, streams and buckets outside topics require ~admin system/mq/*~. An MQTT client can have ~read mqtt/FILTER~ or ~write mqtt/FILTER~ [instead](../migrate/mqtt-permissions.md).

Another user's server-named queue also requires ~admin queue/*~. Over AMQP, ~admin reply~ allows [temporary queues](../migrate/amqp.md#queues-with-generated-names) whose names a client makes up.

In another [virtual host](../migrate/rabbitmq-users.md#rules), the names start with it, as in ~write vhost/HOST/topic/TOPIC~. RabbitMQ's management API requires a [tag](../migrate/rabbitmq-users.md#tags): ~read management/TAG~ or ~admin management/TAG~.

Listing MQTT sessions, subscriptions and retained messages requires ~read system/mq/nats/*~, and changing them ~admin system/mq/nats/*~. A rule on ~system/mq/*~ includes that resource. A retained message is listed only if the user could subscribe to it. Deleting one requires ~write topic/TOPIC~ only if it belongs to a topic.`},
	{"Jobs", []string{"scheduling"}, `~write~ on a job also permits completing its runs. If a job publishes messages, a rollback and a run with parameters also require ~write~ on its topic. Parameters that change where a job's secrets are sent require ~admin secret/AREA/*~.`},
	{"Hosts and commands", []string{"hosts"}, `- "host key" marks the operations of agents. No rule allows them, and a host key allows nothing else but what the host's own apps need.
- A command and its results require ~read~ or ~write~ on ~command/COMMAND~, and each result the same on ~host/AREA/HOST~. Retrying and cancelling require what dispatching does. ~COMMAND~ is the command, or a processor's message type.
- Enrolment tokens are listed and revoked with ~admin host/AREA/*~. Moving a host requires ~admin~ in both areas. Maintenance mode requires ~admin~ or ~write~ on the host.`},
	{"Apps and packages", []string{"apps", "packages"}, `~write~ on an app is the right to run code on its hosts, as the users that their ~agent.toml~ allows. A release and a rollback also require ~read~ on the configuration items and secrets that the app names. They, a promotion and the start of a stopped app require [what the app does](../build/apps.md#permissions): ~write~ on its telemetry and its service, and ~read~ on the services that it uses.`},
	{"Pipelines", []string{"pipelines"}, `Applying a pipeline also requires ~write~ on the topics that it publishes to, ~publish~ on its sink queue, ~read~ and ~consume~ on its source queue, ~read~ on its source topic, and ~read~ on the configuration items and secrets that it names. Missing topics are created if the user may create them. ~write~ on a runtime gives it the credentials of the pipelines that are assigned to it; the role ~system:runtime~ has all that a runtime needs.`},
	{"Traces and logs", []string{"traces", "logs"}, `OTLP over HTTP (~POST /v1/traces~, ~POST /v1/logs~) and gRPC requires ~write telemetry/SERVICE~. The records of other services in a request are rejected, and the rest is accepted. The default sampling rate requires ~admin telemetry/*~.`},
	{"Alerts", []string{"alerts"}, `Setting a rule also requires ~read~ on what it watches (on all of that kind, if it has no target). Setting and testing it require ~write~ on its topic. Setting a silence also requires ~write~ on the rules and jobs that it matches. ~read~ on a rule shows its alerts.`},
	{"IDs", []string{"numgen"}, `Releasing another user's worker number requires ~admin system/numgen/worker/HOLDER~.`},
	{"Users, roles and audit log", []string{"auth", "audit"}, `Listing other users' tokens and sessions requires ~read auth/users/*~. Revoking them requires ~admin auth/users/*~.`},
	{"System", []string{"system", "backup", "migration"}, `Each transaction step, watched subject and search result also requires its own permission. Another user's task requires ~read system/tasks~, and cancelling it ~write system/tasks~. A token with rules needs them for every task that it did not start. ~/metrics~ requires ~read system/metrics~, on both the HTTP and the etcd listener. ~/debug/pprof~ requires ~admin system/pprof~.`},
}

const permissionsTail = `
## Without credentials

Besides the operations marked "none", these need no authentication:

| listener | available without credentials |
|---|---|
| HTTP | ~/healthz~, ~/readyz~, ~/openapi.json~, ~/docs~, the portal's static files, the manual, ~/.well-known/nekoq-ca.pem~, ~/sampling~ |
| client port | the handshake, which reveals the node ID, the cluster ID and the version; ~/readyz~ |
| etcd | ~Authenticate~, ~/health~, ~/livez~, ~/readyz~, ~/version~; ~MemberList~ if ~warehouse.etcd.open_member_list~ is set |
| Consul, DNS, NATS, MQTT | nothing |

## Denials on each listener

Rules apply equally on every listener. A test denies a user some names of each resource kind, and then calls every operation with them. A rejected operation returns ~forbidden~ (403); a filtered list omits the denied items. NATS over WebSocket behaves like NATS.

`

// permissionVariants are the request fields that change what an operation requires. Each gets a row.
var permissionVariants = map[string][][]string{
	"warehouse.put":        {{"ttl"}, {"lease"}, {"prev"}},
	"warehouse.delete":     {{"prev"}},
	"warehouse.copy":       {{"move"}},
	"areas.create":         {{"parent"}},
	"areas.update":         {{"parent"}},
	"config.item":          {{"reveal"}},
	"mq.topic_set":         {{"alternate"}},
	"mq.delayed_list":      {{"queue"}},
	"mq.policy_set":        {{"operator"}},
	"mq.policy_delete":     {{"operator"}},
	"mq.queue_set":         {{"if_revision", "ttl"}},
	"mq.redrive":           {{"message"}},
	"scheduling.job_set":   {{"target.message"}},
	"scheduling.apply":     {{"prune.area"}},
	"packages.match":       {{"as_reader"}},
	"scheduling.pause":     {{"job"}},
	"scheduling.alarm_set": {{"topic"}},
	"auth.can":             {{"user"}},
	"auth.token_create":    {{"user"}},
}

// permissionOverrides has the permissions of the rows that a request alone does not determine, mostly
// because the names are in stored data. TestDocumentedPermissions proves them like all others.
var permissionOverrides = map[string][]string{
	"areas.update parent":      {"admin area/NAME", "admin area/PARENT"},
	"mq.mqtt_retained_delete":  {"admin system/mq/nats/*", "write topic/TOPIC"},
	"naming.heartbeat":         {"write service/AREA/SERVICE"},
	"naming.client_deregister": {"write service/AREA/SERVICE"},
	"scheduling.run_get":       {"read job/AREA/JOB"},
	"scheduling.log":           {"read job/AREA/JOB"},
	"scheduling.log_follow":    {"read job/AREA/JOB"},
	"scheduling.node_log":      {"read job/AREA/JOB"},
	"scheduling.run_kill":      {"write job/AREA/JOB"},
	"scheduling.run_complete":  {"write worker/AREA"},
	"scheduling.worker_poll":   {"write worker/AREA"},
	"scheduling.worker_follow": {"write worker/AREA"},
	"scheduling.worker_leave":  {"write worker/AREA"},
	"apps.apply":               {"write app/AREA/NAME", "write telemetry/NAME"},
	"hosts.dispatch":           {"write command/COMMAND", "write host/AREA/HOST"},
	"hosts.host_get":           {"read host/AREA/HOST"},
	"hosts.host_metrics":       {"read host/AREA/HOST"},
	"hosts.host_update":        {"admin host/AREA/HOST"},
	"hosts.host_remove":        {"admin host/AREA/HOST"},
	"system.session_open":      nil,
	"system.session_close":     nil,
}

// permissionsInNotes are the operations whose permissions have alternatives, which the notes of their
// section give. The tests of package hosts prove them.
var permissionsInNotes = []string{
	"hosts.command_get", "hosts.command_follow", "hosts.command_retry", "hosts.command_cancel", "hosts.result_list", "hosts.output",
	"hosts.invite_list", "hosts.invite_delete", "hosts.host_maintenance",
}

// docs/reference/permissions.md matches the declarations of the operations.
func TestPermissionsPageIsGenerated(t *testing.T) {
	have, err := os.ReadFile(permissionsPage)
	require.NoError(t, err)
	_, denials, found := strings.Cut(string(have), denialsBegin)
	if !found {
		denials = "<!-- end of denials -->\n"
	}

	want := newPermissionNode(t).page(t) + denialsBegin + denials
	if *update {
		require.NoError(t, os.WriteFile(permissionsPage, []byte(want), 0o644))
		return
	}
	require.Equal(t, want, string(have), "docs/reference/permissions.md is out of date: run make fix-golden")
}

func (n *permissionNode) page(t *testing.T) string {
	var b strings.Builder
	b.WriteString(permissionsHead)
	for _, section := range permissionSections {
		fmt.Fprintf(&b, "\n## %s\n\n| operation | route | permission |\n|---|---|---|\n", section.title)
		for _, name := range slices.Sorted(maps.Keys(n.operations)) {
			if prefix, _, _ := strings.Cut(name, "."); !slices.Contains(section.prefixes, prefix) {
				continue
			}
			for _, fields := range append([][]string{nil}, permissionVariants[name]...) {
				b.WriteString(n.row(t, documented{operation: name, fields: fields}))
			}
		}
		if section.notes != "" {
			b.WriteString("\n" + section.notes + "\n")
		}
	}
	return strings.ReplaceAll(b.String()+permissionsTail, "~", "`")
}

func (n *permissionNode) row(t *testing.T, row documented) string {
	o := n.operations[row.operation]
	title, route := "~"+o.Name+"~", ""
	if len(row.fields) > 0 {
		title += " with ~" + strings.Join(row.fields, "~ and ~") + "~"
	} else if len(o.Routes) > 0 {
		route = "~" + o.Routes[0].String() + "~"
	}

	q := n.request(t, row)
	usePlaceholders(reflect.ValueOf(q).Elem(), "")
	demands := o.Demands(q)
	permissions, ok := permissionOverrides[row.String()]
	if !ok {
		permissions = permissionsOf(demands)
	}

	cell := "~" + strings.Join(permissions, "~, ~") + "~"
	switch {
	case slices.Contains(permissionsInNotes, o.Name):
		cell = "see below"
	case len(demands) > 0 && demands[0].Resource == hosts.AgentResource:
		cell = "host key"
	case len(permissions) > 0:
	case len(demands) > 0, o.Credentials == operation.CredentialsRequired:
		cell = "authenticated"
	default:
		cell = "none"
	}
	return fmt.Sprintf("| %s | %s | %s |\n", title, route, cell)
}

// permissionsOf writes demands in the syntax of rules.
func permissionsOf(demands []auth.Demand) (out []string) {
	for _, d := range demands {
		if d == auth.LoggedIn() {
			continue
		}
		kind, names := policy.OfDemand(d)
		permission := string(d.Action) + " " + kind
		if names != (policy.Span{}) {
			permission += "/" + marker.ReplaceAllStringFunc(names.String(), placeholderOf)
		}
		if !slices.Contains(out, permission) {
			out = append(out, permission)
		}
	}
	return out
}

// marker stands for a placeholder inside a request. It is in lower case because some services fold names.
var marker = regexp.MustCompile(`zz[a-z]+?zz`)

func placeholderOf(marker string) string {
	name := strings.ToUpper(strings.Trim(marker, "z"))
	return cmp.Or(map[string]string{"START": "KEY", "PATH": "PREFIX"}[name], name)
}

// usePlaceholders replaces the names in a request with markers of their fields.
func usePlaceholders(v reflect.Value, field string) {
	if span, ok := v.Addr().Interface().(*keys.Span); ok {
		if reflect.DeepEqual(*span, keys.Prefix([]byte("a"))) {
			*span = keys.Prefix([]byte("PREFIX"))
		} else {
			*span = keys.One([]byte("KEY"))
		}
		return
	}

	switch {
	case v.Kind() == reflect.String, v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		placeholder := strings.ToUpper(field[strings.LastIndexByte(field, '_')+1:])
		switch name := v.Convert(reflect.TypeFor[string]()).String(); {
		case name != "a" && name != "b":
			return
		case name == "b" && !otherName.MatchString(placeholder):
			placeholder = "OTHER"
		}
		v.Set(reflect.ValueOf("zz" + strings.ToLower(placeholder) + "zz").Convert(v.Type()))
	case v.Kind() == reflect.Pointer && !v.IsNil():
		usePlaceholders(v.Elem(), field)
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			usePlaceholders(v.Index(i), strings.TrimSuffix(field, "s"))
		}
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				usePlaceholders(v.Field(i), cmp.Or(jsonName(f), f.Name))
			}
		}
	}
}
