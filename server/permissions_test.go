package server_test

import (
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	hosts "nekoq/hosts/api"
	mq "nekoq/mq/api"
	naming "nekoq/naming/api"
	numgen "nekoq/numgen/api"
	jobs "nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/access"
	"nekoq/services/access/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	keys "nekoq/warehouse/api"
	areas "nekoq/warehouse/areas/api"
	config "nekoq/warehouse/config/api"
)

// documented is one operation of a table row in docs/reference/permissions.md.
type documented struct {
	operation   string
	fields      []string // of the request that are set beside the required ones, as JSON paths
	permissions []string // such as "read key/a"; or one of none, authenticated, host key and see below
}

func (d documented) String() string {
	return strings.Join(append([]string{d.operation}, d.fields...), " ")
}

var (
	codeSpan    = regexp.MustCompile("`([^`]+)`")
	otherName   = regexp.MustCompile(`\b(OTHER|PARENT|TO)\b`)
	placeholder = regexp.MustCompile(`\b[A-Z]+\b`)
	// otherFields are the request fields that name a second thing, which is called b. All else is called a.
	otherFields = []string{"parent", "to", "alternate", "to_area", "right_area"}
)

func readPermissions(t *testing.T) (all []documented) {
	page, err := os.ReadFile(permissionsPage)
	require.NoError(t, err)
	spans := func(text string) (out []string) {
		for _, match := range codeSpan.FindAllStringSubmatch(text, -1) {
			out = append(out, match[1])
		}
		return out
	}

	tables, _, _ := strings.Cut(string(page), denialsBegin)
	for line := range strings.Lines(tables) {
		if !strings.HasPrefix(line, "| `") {
			continue
		}
		cells := strings.Split(line, "|")
		operations, fields, _ := strings.Cut(cells[1], " with ")
		permissions := spans(placeholder.ReplaceAllString(otherName.ReplaceAllString(cells[3], "b"), "a"))
		if permissions == nil {
			permissions = []string{strings.TrimSpace(cells[3])}
		}
		for _, name := range spans(operations) {
			all = append(all, documented{name, spans(fields), permissions})
		}
	}
	return all
}

// The permission that the manual lists for an operation is both sufficient and necessary.
func TestDocumentedPermissions(t *testing.T) {
	n := newPermissionNode(t)
	undocumented := maps.Clone(n.operations)

	for _, row := range readPermissions(t) {
		if len(row.fields) == 0 {
			delete(undocumented, row.operation)
		}
		t.Run(row.String(), func(t *testing.T) {
			require.Contains(t, n.operations, row.operation)
			n.check(t, row)
		})
	}

	require.Empty(t, slices.Sorted(maps.Keys(undocumented)), "operations without a section in permissionSections")
}

// permissionNode calls operations through the gate, which all listeners share (TestEveryListenerRequiresTheSamePermissions).
type permissionNode struct {
	app        *server.App
	gate       *operation.Gate
	operations map[string]*operation.Operation
	tester     auth.Principal
}

func newPermissionNode(t *testing.T) *permissionNode {
	a := startInProcess(t, server.Deps{}, withNATS)

	identities := server.Find[*access.Service](a)
	n := &permissionNode{app: a, gate: operation.NewGate(identities, operation.Pages{Default: 100, Max: 1000}), operations: map[string]*operation.Operation{}}
	for _, o := range a.Operations() {
		n.operations[o.Name] = o
	}

	enableAuth(t, a)
	n.grant(t, nil)
	addUser(t, a, "tester", "sesame", "tested")
	token := asNode(t, n, &api.CreateToken, &api.CreateTokenRequest{User: "tester"})
	var err error
	n.tester, err = identities.Identify(t.Context(), token.Text, "127.0.0.1:1")
	require.NoError(t, err)
	n.tester.Door = "http"
	return n
}

// asNode calls an operation as the node itself, which needs no permission.
func asNode[Q, A any](t *testing.T, n *permissionNode, c *operation.Call[Q, A], q *Q) *A {
	t.Helper()
	a, err := operation.Typed(n.gate, c, n.operations[c.Name])(t.Context(), q)
	require.NoError(t, err)
	return a
}

func (n *permissionNode) grant(t *testing.T, rules []string) {
	asNode(t, n, &api.SetRole, &api.SetRoleRequest{Role: "tested", Rules: rules})
}

func allowAll(permissions []string) (rules []string) {
	for _, p := range permissions {
		rules = append(rules, "allow "+p)
	}
	return rules
}

func (n *permissionNode) check(t *testing.T, row documented) {
	o := n.operations[row.operation]
	if row.permissions[0] == "none" {
		assert.Empty(t, o.Demands(n.request(t, row)))
		return
	}

	n.createFixtures(t)
	assert.Equal(t, errs.Unauthenticated, n.try(t, auth.Principal{Name: auth.Anonymous, Door: "http"}, row), "without credentials")
	switch row.permissions[0] {
	case "see below":
		return
	case "host key":
		n.grant(t, []string{"allow * *"})
		assert.Equal(t, errs.Forbidden, n.try(t, n.tester, row), "as a user with every permission")
		return
	case "authenticated":
		row.permissions = nil
	}

	for i, permission := range row.permissions {
		others := allowAll(slices.Delete(slices.Clone(row.permissions), i, i+1))
		action, resource, _ := strings.Cut(permission, " ")
		fewerNames := strings.TrimSuffix(resource, "*") + "zz"
		if !strings.Contains(resource, "/") {
			fewerNames = resource + "/zz"
		}

		lesser := [][]string{{"allow * " + resource, "deny " + permission}}
		// With fewer names a trace is filtered, which needs one to exist: package traces tests that.
		byTraceID := slices.Contains([]string{"traces.get", "traces.node_trace", "traces.node_failed"}, row.operation)
		if !byTraceID && (action != "delete" || !slices.Contains(others, "allow write "+resource)) { // which includes delete
			lesser = append(lesser, []string{"allow " + action + " " + fewerNames})
		}
		for _, less := range lesser {
			n.grant(t, slices.Concat(others, less))
			assert.Equal(t, errs.Forbidden, n.try(t, n.tester, row), "with %q in place of %q", less, permission)
		}
	}

	n.grant(t, allowAll(row.permissions))
	assert.NotContains(t, []errs.Code{errs.Forbidden, errs.Unauthenticated}, n.try(t, n.tester, row), "with %q", row.permissions)
}

// createFixtures creates what requests name, so that they reach the checks inside the services too. The
// rows before may have deleted it.
func (n *permissionNode) createFixtures(t *testing.T) {
	exists := func(name string, q any) {
		_, err := n.gate.Do(t.Context(), n.operations[name], q)
		require.True(t, err == nil || errs.Has(err, errs.AlreadyExists), "%s: %v", name, err)
	}
	if !asNode(t, n, &api.GetSelf, &operation.Empty{}).Enabled {
		asNode(t, n, &api.Enable, &api.EnableRequest{})
	}

	root, instance := areas.Root, naming.InstanceSpec{ID: "a", Addresses: []string{"127.0.0.1"}, Port: 1}
	job := jobs.JobSpec{Concurrency: jobs.Allow, Target: jobs.Target{Worker: &jobs.WorkerTarget{Queue: "a"}}}
	exists(areas.Create.Name, &areas.CreateRequest{Name: "a"})
	exists(areas.Create.Name, &areas.CreateRequest{Name: "b"})
	exists(areas.Update.Name, &areas.UpdateRequest{Name: "a", Parent: &root})
	exists(jobs.SetJob.Name, &jobs.SetJobRequest{Area: "a", Job: "a", JobSpec: job})
	invite := asNode(t, n, &hosts.CreateInvite, &hosts.InviteRequest{Area: "a", Addresses: []string{"127.0.0.1:1"}})
	exists(hosts.Enrol.Name, &hosts.EnrolRequest{HostRequest: hosts.HostRequest{Host: "a"}, Token: invite.Token, KeyHash: make([]byte, 32), Hardware: "a"})
	asNode(t, n, &hosts.DeleteInvite, &hosts.DeleteInviteRequest{Invite: invite.ID})
	exists(mq.SetTopic.Name, &mq.SetTopicRequest{Topic: "a"})
	exists(mq.SetQueue.Name, &mq.SetQueueRequest{Queue: "a"})
	exists(naming.Register.Name, &naming.RegisterRequest{Client: "a", Instances: []naming.Registration{{Area: "a", Service: "a", InstanceSpec: instance}}})
}

// try returns the code of the operation's error. A filtered list counts as forbidden.
func (n *permissionNode) try(t *testing.T, p auth.Principal, row documented) errs.Code {
	return n.send(t, p, n.operations[row.operation], n.request(t, row))
}

func (n *permissionNode) send(t *testing.T, p auth.Principal, o *operation.Operation, q any) errs.Code {
	ctx := auth.NewContext(t.Context(), p)
	if o.Streams {
		stream, err := n.gate.Open(ctx, o, q)
		if err == nil {
			stream.Close()
		}
		return errs.CodeOf(err)
	}

	response, err := n.gate.Do(ctx, o, q)
	if err == nil && o.Partial && reflect.ValueOf(response).Elem().FieldByName("Filtered").Bool() {
		return errs.Forbidden
	}
	return errs.CodeOf(err)
}

// ownRequests returns requests for the operations whose declaration does not show which fields name their
// subject. Callers modify the requests, so each call creates new ones.
func ownRequests() map[string]any {
	return map[string]any{
		keys.Put.Name:           keys.PutOp{Key: []byte("a")},
		keys.Transact.Name:      keys.Txn{Then: []keys.Op{{Put: &keys.PutOp{Key: []byte("a")}}}},
		keys.Delete.Name:        keys.DeleteOp{Span: keys.One([]byte("a"))},
		keys.DeleteRange.Name:   keys.DeleteOp{Span: keys.Prefix([]byte("a"))},
		keys.Range.Name:         keys.RangeRequest{Span: keys.Prefix([]byte("a"))},
		keys.Tree.Name:          keys.TreeRequest{Prefix: []byte("a")},
		keys.Diff.Name:          keys.DiffRequest{Span: keys.Prefix([]byte("a"))},
		keys.RollBack.Name:      keys.RollbackRequest{Span: keys.Prefix([]byte("a")), Revision: 1},
		api.ChangePassword.Name: api.PasswordRequest{Old: "sesame", New: "sesame"},
		config.Validate.Name:    config.ValidateRequest{Area: "a", Group: "a", Key: "a"},
		hosts.ApplyApp.Name:     hosts.ApplyAppRequest{AppRef: hosts.AppRef{Name: "a"}, AppSpec: hosts.AppSpec{Command: []string{"/bin/a"}}},
		hosts.Dispatch.Name:     hosts.DispatchRequest{Selector: hosts.Selector{Hosts: []string{"a"}}, Message: hosts.Message{Command: "a"}},
		numgen.Update.Name:      numgen.UpdateRequest{Name: "a"},

		mq.DeleteMQTTRetained.Name: mq.DeleteMQTTRetainedRequest{Topic: "a"},
	}
}

// request builds the request of a row: in the area a, for the things that are called a.
func (n *permissionNode) request(t *testing.T, row documented) any {
	q := n.operations[row.operation].NewRequest()
	v := reflect.ValueOf(q).Elem()
	if own, ok := ownRequests()[row.operation]; ok {
		v.Set(reflect.ValueOf(own))
	} else {
		fillRequired(v)
	}
	for _, path := range row.fields {
		field := v
		for name := range strings.SplitSeq(path, ".") {
			field = fieldNamed(field, name)
			require.True(t, field.IsValid(), "%s has no field %s", row.operation, path)
			if field.Kind() == reflect.Pointer {
				field.Set(reflect.New(field.Type().Elem()))
				field = field.Elem()
			}
		}
		fillValue(field)
		if field.Kind() == reflect.Bool {
			field.SetBool(true)
		}
	}

	nameThings(v)
	if run := fieldNamed(v, "run"); run.IsValid() {
		n.createFixtures(t)
		run.SetString(asNode(t, n, &jobs.RunJob, &jobs.RunJobRequest{Area: "a", Job: "a"}).ID)
	}
	if worker := fieldNamed(v, "worker"); worker.IsValid() {
		n.createFixtures(t)
		worker.SetString(asNode(t, n, &jobs.Register, &jobs.RegisterRequest{Area: "a", Queues: []string{"idle"}}).Worker)
	}
	return q
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

func fieldNamed(v reflect.Value, name string) reflect.Value {
	for _, f := range reflect.VisibleFields(v.Type()) {
		if jsonName(f) == name || (f.Tag == "" && strings.EqualFold(f.Name, name)) {
			return v.FieldByIndex(f.Index)
		}
	}
	return reflect.Value{}
}

// nameThings sets all areas to a, and the otherFields that are set to b.
func nameThings(v reflect.Value) {
	switch v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			nameThings(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			f, field := v.Type().Field(i), v.Field(i)
			switch {
			case !f.IsExported():
			case jsonName(f) == "area" && field.Kind() == reflect.String:
				field.SetString("a")
			case slices.Contains(otherFields, jsonName(f)) && !field.IsZero():
				if field = reflect.Indirect(field); reflect.TypeFor[string]().ConvertibleTo(field.Type()) {
					field.Set(reflect.ValueOf("b").Convert(field.Type()))
				}
			default:
				nameThings(field)
			}
		}
	}
}
