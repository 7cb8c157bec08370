package server_test

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	mq "nekoq/mq/api"
	naming "nekoq/naming/api"
	numgen "nekoq/numgen/api"
	jobs "nekoq/scheduling/api"
	"nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	keys "nekoq/warehouse/api"
	areas "nekoq/warehouse/areas/api"
	config "nekoq/warehouse/config/api"
)

// These tests are about what a request touches beside the thing that it names.

// aliceWith replaces alice's rules with the given ones, and connects as her.
func (n *shopNode) aliceWith(rules ...string) *client.Client {
	asRoot(n, &api.SetRole, &api.SetRoleRequest{Role: "shop", Rules: rules})
	return n.as(basic("alice", "sesame"))
}

func assertForbidden[Q, A any](n *shopNode, c *client.Client, op *operation.Call[Q, A], q *Q) {
	n.Helper()
	assert.Equal(n, errs.Forbidden, errorCodeOf(n, c, op, q), op.Name)
}

func TestPermissionsForLeases(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		alice := n.aliceWith("allow read,write key/shop/*", "deny delete key/shop/kept", "allow read,write lease")
		lease := asRoot(n, &keys.GrantLease, &keys.GrantRequest{TTL: operation.Duration(time.Hour)}).ID
		for key, lease := range map[string]uint64{"shop/leased": lease, "hidden": lease, "shop/plain": 0} {
			asRoot(n, &keys.Put, &keys.PutOp{Key: []byte(key), Lease: lease})
		}
		asRoot(n, &keys.Locks.Acquire, &keys.ClaimRequest{Name: "hidden", Holder: "root", Lease: lease})

		assert.Equal(t, []string{"shop/leased"}, call(n, alice, &keys.GetLease, &keys.GetLeaseRequest{ID: lease, Keys: true}).Keys)
		for _, detail := range call(n, alice, &keys.ListLeases, &keys.ListLeasesRequest{Detail: true}).Details {
			assert.NotContains(t, append(detail.Keys, detail.Locks...), "hidden")
		}

		call(n, alice, &keys.Copy, &keys.CopyRequest{From: []byte("shop/plain"), To: []byte("shop/kept")})
		call(n, alice, &keys.Copy, &keys.CopyRequest{From: []byte("shop/leased"), To: []byte("shop/other")})
		assertForbidden(n, alice, &keys.Copy, &keys.CopyRequest{From: []byte("shop/leased"), To: []byte("shop/kept"), IfExists: keys.ReplaceExisting})

		worker, err := strconv.ParseUint(asRoot(n, &jobs.Register, &jobs.RegisterRequest{Queues: []string{"q"}}).Worker, 10, 64)
		require.NoError(t, err)
		assertForbidden(n, alice, &keys.RevokeLease, &keys.LeaseRequest{ID: worker})
		assertForbidden(n, alice, &keys.KeepLease, &keys.LeaseRequest{ID: worker})
	})
}

func TestPermissionsForDeregisteringAClient(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		alice := n.aliceWith("allow read service", "allow write service/default/shop")
		for service, process := range map[string]string{"shop": "hers", "bank": "theirs", "alone": ""} {
			spec := naming.InstanceSpec{ID: "a", Addresses: []string{"10.0.0.1"}, Port: 80}
			c := map[bool]*client.Client{true: alice, false: n.root}[process == "hers"]
			call(n, c, &naming.Register, &naming.RegisterRequest{Client: process, Instances: []naming.Registration{{Service: service, InstanceSpec: spec}}})
		}

		res, text := n.ask("DELETE", "/v1/naming/clients/theirs", "")
		assert.Equal(t, 401, res.StatusCode, text)
		assertForbidden(n, alice, &naming.DeregisterClient, &naming.DeregisterClientRequest{Client: "default/alone/a"})
		assert.Equal(t, 1, call(n, alice, &naming.DeregisterClient, &naming.DeregisterClientRequest{Client: "hers"}).Instances)
	})
}

func TestPermissionsForJobsInOtherAreas(t *testing.T) {
	n := newShopNode(t)
	spec := jobs.JobSpec{Target: jobs.Target{Worker: &jobs.WorkerTarget{Queue: "q"}}}
	for _, area := range []string{"eu", "us"} {
		asRoot(n, &areas.Create, &areas.CreateRequest{Name: area})
		asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Area: area, Job: "pay", JobSpec: spec})
		spec.After = []jobs.Dependency{{Area: area, Job: "pay"}}
	}

	alice, eu := n.aliceWith("allow read,write job/eu/*"), jobs.Choice{Area: "eu"}
	assertForbidden(n, alice, &jobs.Pause, &jobs.PauseRequest{Choice: eu, Job: "pay", Below: true, Paused: true})
	assert.Len(t, call(n, alice, &jobs.GetGraph, &jobs.GraphRequest{Choice: eu, Job: "pay"}).Jobs, 1)

	alice = n.aliceWith("allow write job/eu/*")
	spec.After, spec.Description = nil, "changed"
	apply := &jobs.ApplyRequest{DryRun: true, Jobs: []jobs.NamedSpec{{Area: "eu", Name: "pay", JobSpec: spec}}}
	assert.Empty(t, call(n, alice, &jobs.Apply, apply).Changes[0].Diff)
	assert.NotEmpty(t, asRoot(n, &jobs.Apply, apply).Changes[0].Diff)
}

func TestPermissionsForWebhooksAndJobAlerts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		asRoot(n, &mq.SetQueue, &mq.SetQueueRequest{Queue: "bills"})
		asRoot(n, &areas.Create, &areas.CreateRequest{Name: "us"})
		alice := n.aliceWith("allow * *", "deny read queue/bills", "deny write topic/closed", "deny read job/us/*")

		assertForbidden(n, alice, &mq.SetWebhook, &mq.Webhook{Queue: "bills", URL: "http://127.0.0.1:1"})
		assertForbidden(n, alice, &jobs.SetAlarm, &jobs.Alarm{Alarm: "a", Area: "default", Topic: "closed"})
		assertForbidden(n, alice, &jobs.SetAlarm, &jobs.Alarm{Alarm: "a", Topic: "open"})
		call(n, alice, &jobs.SetAlarm, &jobs.Alarm{Alarm: "a", Area: "default", Topic: "open"})
	})
}

func TestPermissionsForDeletingAGenerator(t *testing.T) {
	n := newShopNode(t)
	asRoot(n, &numgen.Create, &numgen.CreateRequest{Name: "orders"})
	assertForbidden(n, n.aliceWith("allow write id/orders"), &numgen.Delete, &numgen.DeleteRequest{Name: "orders"})
}

func TestPermissionsForReferences(t *testing.T) {
	n := newShopNode(t)
	alice := n.aliceWith("allow * config/default/shop/*")
	importOf := func(content string) *config.ImportRequest {
		var archive bytes.Buffer
		w := zip.NewWriter(&archive)
		file, err := w.Create("default/shop/a")
		require.NoError(t, err)
		_, err = file.Write([]byte(content))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		return &config.ImportRequest{Area: "default", Group: "shop", Archive: archive.Bytes(), IfExists: config.IfExistsOverwrite}
	}
	call(n, alice, &config.Import, importOf("${shop/url}"))
	assertForbidden(n, alice, &config.Import, importOf("${bank/url}"))

	utf16 := "\xff\xfe" + strings.Join(strings.Split("${bank/url}", ""), "\x00") + "\x00"
	assertForbidden(n, alice, &config.Import, importOf(utf16))
}

func TestPermissionsForAParentArea(t *testing.T) {
	n := newShopNode(t)
	asRoot(n, &areas.Create, &areas.CreateRequest{Name: "prod"})
	alice, prod := n.aliceWith("allow * area/dev*", "allow read config/dev*"), "prod"
	call(n, alice, &areas.Create, &areas.CreateRequest{Name: "dev"})
	call(n, alice, &areas.Create, &areas.CreateRequest{Name: "dev-1", Parent: "dev"})

	assertForbidden(n, alice, &areas.Create, &areas.CreateRequest{Name: "dev-2", Parent: prod})
	assertForbidden(n, alice, &areas.Update, &areas.UpdateRequest{Name: "dev", Parent: &prod})

	// Naming the present parent is no move.
	asRoot(n, &areas.Update, &areas.UpdateRequest{Name: "dev", Parent: &prod})
	call(n, alice, &areas.Update, &areas.UpdateRequest{Name: "dev", Parent: &prod})
}

func TestPermissionsForTaskResults(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		n.aliceWith("allow read *", "deny read key/hidden")
		asRoot(n, &keys.Put, &keys.PutOp{Key: []byte("hidden")})
		_, text := n.ask("GET", "/v1/warehouse/diff?from=1", "", "Authorization", basic("root", "secret"), "Prefer", "respond-async")
		var started struct{ Task string }
		require.NoError(t, json.Unmarshal([]byte(text), &started))
		require.NotEmpty(t, started.Task, text)

		showsKey := func(user, password string) bool {
			_, text := n.ask("GET", "/v1/system/tasks/"+started.Task, "", "Authorization", basic(user, password))
			return strings.Contains(text, "hidden")
		}
		wait.For(t, "the task has a result", func() bool { return showsKey("root", "secret") })
		assert.False(t, showsKey("alice", "sesame"))
	})
}

func TestPermissionsForOwnCredentials(t *testing.T) {
	n := newShopNode(t)
	alice := n.aliceWith("allow read auth")
	asRoot(n, &api.LogIn, &api.LogInRequest{User: "root", Password: "secret"})
	session := &api.SessionRequest{ID: asRoot(n, &api.ListSessions, &api.SessionsRequest{User: "root"}).Sessions[0].ID}
	assert.Equal(t, errs.NotFound, errorCodeOf(n, alice, &api.EndSession, session))

	// A token with rules may revoke itself, and nothing else of its user.
	full := asRoot(n, &api.CreateToken, &api.CreateTokenRequest{})
	narrow := asRoot(n, &api.CreateToken, &api.CreateTokenRequest{Rules: []string{"allow read key/early"}})
	script := n.as(narrow.Text)
	assertForbidden(n, script, &api.EndSession, session)
	assertForbidden(n, script, &api.DeleteToken, &api.TokenRequest{ID: full.ID})
	call(n, script, &api.DeleteToken, &api.TokenRequest{ID: narrow.ID})

	asRoot(n, &api.SetUser, &api.SetUserRequest{User: "anonymous"})
	res, text := n.ask("POST", "/v1/auth/tokens", "{}", "Content-Type", "application/json")
	assert.Equal(t, 401, res.StatusCode, text)
}

func TestPermissionsForLeavingAnArea(t *testing.T) {
	n := newShopNode(t)
	for _, area := range []areas.CreateRequest{{Name: "prod"}, {Name: "eu", Parent: "prod"}, {Name: "us", Parent: "prod"}, {Name: "p1", Parent: "eu"}} {
		asRoot(n, &areas.Create, &area)
	}
	moveTo := func(parent string) *areas.UpdateRequest { return &areas.UpdateRequest{Name: "p1", Parent: &parent} }

	alice := n.aliceWith("allow * *", "deny read config/prod/* via http")
	assertForbidden(n, alice, &areas.Update, moveTo(areas.Root))
	assertForbidden(n, alice, &areas.Delete, &areas.DeleteRequest{Name: "p1"})
	call(n, alice, &areas.Update, moveTo("us"))

	narrow := asRoot(n, &api.CreateToken, &api.CreateTokenRequest{Rules: []string{"allow * *", "deny * job/prod/*"}})
	assertForbidden(n, n.as(narrow.Text), &areas.Update, moveTo(areas.Root))

	// The move would lift the deny rules of others too.
	assertForbidden(n, n.aliceWith("allow admin area/us"), &areas.Update, moveTo(areas.Root))
	call(n, n.aliceWith("allow admin area/prod"), &areas.Update, moveTo(areas.Root))
}

func TestPermissionsForAWorker(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		asRoot(n, &areas.Create, &areas.CreateRequest{Name: "eu"})
		runIn := func(area string, target jobs.Target) string {
			asRoot(n, &jobs.SetJob, &jobs.SetJobRequest{Area: area, Job: "a", JobSpec: jobs.JobSpec{Target: target, Concurrency: jobs.Allow}})
			return asRoot(n, &jobs.RunJob, &jobs.RunJobRequest{Area: area, Job: "a"}).ID
		}
		queue := jobs.Target{Worker: &jobs.WorkerTarget{Queue: "q"}}
		alice := n.aliceWith("allow write worker/eu")
		assertForbidden(n, alice, &jobs.CompleteRun, &jobs.CompleteRequest{Run: runIn("default", queue), Token: 1})
		assertForbidden(n, alice, &jobs.CompleteRun, &jobs.CompleteRequest{Run: runIn("eu", jobs.Target{Message: &jobs.MessageTarget{Topic: "a"}}), Token: 1})

		worker := call(n, alice, &jobs.Register, &jobs.RegisterRequest{Area: "eu", Queues: []string{"q"}}).Worker
		for _, rule := range []string{"allow write worker/eu", "allow write job/eu/a"} {
			runIn("eu", queue)
			run := asRoot(n, &jobs.Poll, &jobs.PollRequest{Worker: worker, Wait: operation.Duration(20 * time.Second)}).Runs[0]
			assert.Equal(t, jobs.Succeeded, call(n, n.aliceWith(rule), &jobs.CompleteRun, &jobs.CompleteRequest{Run: run.Run, Token: run.Token}).State)
		}
	})
}

func TestDenyRulesWithASlashCoverSingleResources(t *testing.T) {
	n := newShopNode(t)
	assertForbidden(n, n.aliceWith("allow * *", "deny * auth/enabled/*"), &api.Disable, &operation.Empty{})
}
