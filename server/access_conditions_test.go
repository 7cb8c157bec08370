package server_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"nekoq/client"
	mq "nekoq/mq/api"
	"nekoq/services/console"
	consoleapi "nekoq/services/console/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/services/wire"
	config "nekoq/warehouse/config/api"
)

// A client that is told only that its condition is false would retry for ever.
func TestForbiddenWritesAreDeniedDespiteFalseConditions(t *testing.T) {
	n := newShopNode(t)
	token := n.tokenFor("ann", "allow read *", "allow write key/own", "allow write config/default/own/*", "allow write system/transactions")

	t.Run("every operation with if_revision", func(t *testing.T) {
		nc, err := n.app.Dial(t.Context())
		require.NoError(t, err)
		conn, err := wire.NewConn(t.Context(), nc, wire.Options{Token: []byte(token)})
		require.NoError(t, err)
		defer conn.Close()

		tried := 0
		for _, o := range n.app.Operations() {
			q := o.NewRequest()
			condition := reflect.ValueOf(q).Elem().FieldByName("IfRevision")
			if (!strings.HasPrefix(o.Name, "config.") && !strings.HasPrefix(o.Name, "areas.")) || !condition.IsValid() {
				continue
			}
			fillRequired(reflect.ValueOf(q).Elem())
			condition.Set(reflect.ValueOf(new(uint64(999))))
			req, err := operation.Encode(nil, q)
			require.NoError(t, err)
			assert.Equal(t, errs.Forbidden, errs.CodeOf(callNative(t, conn, o, req)), o.Name)
			tried++
		}
		assert.GreaterOrEqual(t, tried, 12)
	})

	t.Run("HTTP", func(t *testing.T) {
		const (
			kv, item = "/v1/warehouse/kv/early", "/v1/warehouse/config/items/default/g/k"
			isFalse  = `"if":[{"key":"early","target":"version","number":999}]`
			write    = `[{"put":{"key":"early","text":"v"}}]`
			lastStep = `{"do":"warehouse.txn","with":{"then":` + write + `}}]}`
		)
		for _, r := range [][]string{
			{"PUT", kv + "?if_revision=999", "v"},
			{"PUT", kv, "v", "If-Match", `"999"`},
			{"PUT", kv, "v", "If-None-Match", "*"},
			{"PUT", kv + "?if_lock=l&token=999", "v"},
			{"DELETE", kv, "", "If-Match", `"999"`},
			{"DELETE", "/v1/warehouse/kv?prefix=e&if_election=e&token=999", ""},
			{"POST", "/v1/warehouse/copy", `{"from":"own","to":"early","if_unchanged_since":1}`},
			{"POST", "/v1/warehouse/rollback", `{"prefix":"e","revision":999}`},
			{"DELETE", "/v1/warehouse/locks/l?lease=7&token=999", ""},
			{"DELETE", "/v1/warehouse/elections/e?lease=7&token=999", ""},
			{"POST", item + "/publish", `{"content":"v"}`, "If-Match", `"999"`},
			{"DELETE", item, "", "If-Match", `"999"`},
			{"POST", "/v1/warehouse/txn", `{` + isFalse + `,"then":` + write + `}`},
			{"POST", "/v1/warehouse/txn", `{"else":` + write + `}`},
			{"POST", "/v1/warehouse/txn", `{` + isFalse + `,"then":[{"txn":{"else":` + write + `}}]}`},
			{"POST", "/v1/txn", `{"steps":[{"do":"warehouse.txn","with":{` + isFalse + `}},` + lastStep},
			{"POST", "/v1/txn", `{"steps":[{"do":"config.publish","with":{"area":"default","group":"own","key":"no-draft"}},` + lastStep},
		} {
			res, text := n.ask(r[0], r[1], r[2], append(r[3:], "Authorization", "Bearer "+token, "Content-Type", "application/json")...)
			assert.Equal(t, 403, res.StatusCode, "%q: %s", r, text)
		}
	})

	t.Run("etcd", func(t *testing.T) {
		c, isFalse := n.etcdWith(token), clientv3.Compare(clientv3.Version("early"), "=", 999)
		for _, write := range []clientv3.Op{clientv3.OpPut("early", "v"), clientv3.OpDelete("early")} {
			ops := []clientv3.Op{write}
			for _, op := range []clientv3.Op{write, clientv3.OpTxn([]clientv3.Cmp{isFalse}, ops, nil), clientv3.OpTxn(nil, nil, ops)} {
				assert.Equal(t, rpctypes.ErrPermissionDenied, second(c.Txn(t.Context()).If(isFalse).Then(op).Commit()))
				assert.Equal(t, rpctypes.ErrPermissionDenied, second(c.Txn(t.Context()).Else(op).Commit()))
			}
		}
	})
}

// Whoever publishes a stored content must be allowed to read what it references, as its author was.
func TestPermissionsForStoredReferences(t *testing.T) {
	n := newShopNode(t)
	a, content := config.Address{Area: "default", Group: "shop", Key: "a"}, config.Bytes("${bank/url}")
	asRoot(n, &config.Publish, &config.PublishRequest{Address: a, Bytes: content})
	asRoot(n, &config.Publish, &config.PublishRequest{Address: a, Bytes: config.Bytes("harmless")})
	asRoot(n, &config.WriteGray, &config.GrayRequest{Address: a, Name: "c", Bytes: content, Rule: &config.Rule{Labels: map[string][]string{"env": {"test"}}}})
	revision := asRoot(n, &config.WriteDraft, &config.WriteRequest{Address: a, Bytes: content}).Revision

	ann := n.as(n.tokenFor("ann", "allow read,write config/default/shop/*"))
	for _, ifRevision := range []uint64{revision, revision - 1, revision + 999} {
		assertForbidden(n, ann, &config.Publish, &config.PublishRequest{Address: a, IfRevision: &ifRevision})
		assertForbidden(n, ann, &config.Rollback, &config.RollbackRequest{Address: a, Number: 1, IfRevision: &ifRevision})
		assertForbidden(n, ann, &config.PromoteGray, &config.GrayEndRequest{Address: a, Name: "c", IfRevision: &ifRevision})
	}
	assertForbidden(n, ann, &config.PublishDrafts, &config.PublishDraftsRequest{Items: []config.DraftOf{{Address: a, Revision: revision}}})
	assertForbidden(n, ann, &config.Validate, &config.ValidateRequest{Area: a.Area, Group: a.Group, Key: a.Key, Which: "draft"})

	n.tokenFor("ann", "allow read,write config/default/shop/*", "allow read config/default/bank/*")
	assert.Equal(t, errs.RevisionMismatch, errorCodeOf(n, ann, &config.Publish, &config.PublishRequest{Address: a, IfRevision: new(revision + 999)}))
	call(n, ann, &config.Publish, &config.PublishRequest{Address: a})
}

// The list of delayed messages needs a permission only on topics.
func TestDelayedMessagesOfAQueueNeedAPermissionOnIt(t *testing.T) {
	n := newShopNode(t)
	asRoot(n, &mq.SetQueue, &mq.SetQueueRequest{Queue: "payroll"})
	asRoot(n, &mq.Enqueue, &mq.EnqueueRequest{Queue: "payroll", At: time.Now().Add(time.Hour), Messages: []mq.NewMessage{{}}})

	ann := n.as(n.tokenFor("ann", "allow read topic/*"))
	assert.Empty(t, call(n, ann, &mq.ListDelayed, &mq.DelayedRequest{}).Messages)
	assertForbidden(n, ann, &mq.ListDelayed, &mq.DelayedRequest{Queue: "payroll"})

	n.tokenFor("ann", "allow read topic/*", "allow read queue/payroll")
	assert.Len(t, call(n, ann, &mq.ListDelayed, &mq.DelayedRequest{}).Messages, 1)
}

// nextChange returns the first message about a subject, as JSON. change runs once the stream is open.
func nextChange(t *testing.T, c *client.Client, subject string, change func()) string {
	stream, err := client.Watch(t.Context(), c, &consoleapi.Watch, func() *consoleapi.WatchRequest {
		return &consoleapi.WatchRequest{Of: []string{subject}}
	})
	require.NoError(t, err)
	defer stream.Close()
	for {
		m, err := stream.Next(t.Context())
		require.NoError(t, err)
		if m.Of == subject {
			text, err := json.Marshal(m)
			require.NoError(t, err)
			return string(text)
		}
		change()
	}
}

func TestConfigChangesNameOnlyReadableItems(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		ann := n.as(n.tokenFor("ann", "allow read system/changes", "allow read config/default/shop/*"))
		after := func(c *client.Client, group, key string) string {
			return nextChange(t, c, "config:shop@default", func() {
				asRoot(n, &config.Publish, &config.PublishRequest{Address: config.Address{Area: "default", Group: group, Key: key}, Bytes: config.Bytes("v")})
			})
		}

		assert.Contains(t, after(ann, "shop", "a"), "default/shop/a")
		assert.Contains(t, after(n.root, "bank", "a"), "default/bank/a")
		hidden := after(ann, "bank", "b")
		assert.Contains(t, hidden, consoleapi.Reset)
		assert.NotContains(t, hidden, "bank")
	})
}

func TestTasksNameOnlyWhatTheReaderMayRequest(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		n := newShopNode(t)
		ann := n.as(n.tokenFor("ann", "allow * system"))
		n.ask("POST", "/v1/warehouse/copy", `{"from":"hidden-source","to":"b"}`,
			"Authorization", basic("root", "secret"), "Prefer", "respond-async", "Content-Type", "application/json")
		n.ask("DELETE", "/v1/warehouse/kv?prefix=hidden-prefix", "", "Authorization", basic("root", "secret"), "Prefer", "respond-async")
		var tasks []console.Task
		wait.For(t, "both tasks have ended", func() bool {
			tasks = asRoot(n, &consoleapi.ListTasks, &console.TasksRequest{}).Tasks
			return len(tasks) == 2 && tasks[0].Ended != nil && tasks[1].Ended != nil
		})

		for way, read := range map[string]func(c *client.Client) any{
			"list":   func(c *client.Client) any { return call(n, c, &consoleapi.ListTasks, &console.TasksRequest{}) },
			"stream": func(c *client.Client) any { return nextChange(t, c, "tasks", func() {}) },
			"get and cancel": func(c *client.Client) any {
				return []any{call(n, c, &consoleapi.GetTask, &console.TaskRequest{ID: tasks[0].ID}), call(n, c, &consoleapi.CancelTask, &console.TaskRequest{ID: tasks[1].ID})}
			},
		} {
			shown, _ := json.Marshal(read(n.root))
			assert.Regexp(t, "hidden-prefix.*hidden-source", string(shown), way)
			shown, _ = json.Marshal(read(ann))
			assert.NotContains(t, string(shown), "hidden", way)
		}
	})
}
