package cli

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/cmd/nekoq/internal/cli/exit"
	scheduling "nekoq/scheduling/api"
	access "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
	traces "nekoq/traces/api"
)

func TestAuthAppChangesOnlyWhatItOwns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newShell(t)
		s.has("auth app shop --dry-run", "allow read,write key/shop/*", "nothing was changed")
		s.has("auth app shop --publish a,b", "role shop: created", "account shop: created", "nekoq auth service key create shop")
		s.has("auth app shop --publish b,a,b", "role shop: unchanged", "account shop: unchanged")
		s.has("auth app shop --publish b,c", "role shop: updated", "+ allow write topic/c", "- allow write topic/a")
		assert.NotContains(t, s.has("auth role list", "topic/c"), "topic/a")

		s.has("auth app shop --area eu --config-group db", "+ allow read secret/eu/db/*", "+ allow write worker/eu.shop.jobs")
		s.has("auth app shop --job-area batch --subscribe news --area default", "+ allow write worker/batch", "+ allow read topic/news")

		s.has("auth app shop --work reports", "allow write worker/default/shop.*", "+ allow write worker/default/reports")

		s.has("auth role set ops")
		s.has("auth service set ops --role shop")
		s.fails("auth app ops", exit.Conflict, "--force")
		s.fails("auth app root --force", exit.Conflict, "built in")
		s.has("auth app ops --force", "role ops: updated")
		s.has("auth app ops", "role ops: unchanged", `nekoq auth service set ops --role "shop,ops"`)

		for _, name := range []string{"*", "shop*", "a..z", "shop.eu", "shop/eu", "Shop", "nekoq", "global"} {
			s.fails("auth app "+name, exit.Usage, "NAME")
		}
		for _, flag := range []string{"--publish", "--subscribe", "--consume", "--enqueue", "--call", "--config-group", "--area", "--job-area", "--work", "--rule"} {
			for _, name := range []string{"a*", "a..z", "a/b", "%2A", "a,"} {
				s.fails("auth app shop --dry-run "+flag+" "+name, exit.Usage, flag)
			}
		}
		s.has("auth app shop --enqueue mail --declare", "+ allow write queue/mail", "+ allow * queue/amq.gen-*", "+ allow admin reply")
		s.has("auth app shop --celery", "+ allow read,write queue/celery", "+ allow read,admin topic/reply.celery.pidbox")
		s.has("auth app shop --celery=shop", "+ allow write topic/shopev", "- allow write topic/celeryev")
		s.fails("auth app shop --celery=a.b", exit.Usage, "--celery")
		s.fails("auth app mailer --declare", exit.Usage, "--consume")
	})
}

func TestAuthAppIsolatesApplications(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newShell(t)
		clients := map[string]*client.Client{}
		for _, name := range []string{"shop", "shopping", "shop-eu"} {
			s.has("area create " + name + ".jobs")
			s.has("config publish default/" + name + "/password hunter2 --secret")
			s.has("auth app " + name + " --manage-jobs --declare --publish " + name + " --consume " + name + " --call db-" + name)
			clients[name] = s.serviceClient(name)
		}
		s.has("auth enable")

		for caller, c := range clients {
			for owner := range clients {
				for _, call := range applicationCalls(t.Context(), c, owner) {
					if caller == owner {
						assert.NoError(t, call.err, "%s: %s", caller, call.what)
					} else {
						assert.True(t, errs.Has(call.err, errs.Forbidden), "%s as %s: %s: %v", caller, owner, call.what, call.err)
					}
				}
			}
		}
	})
}

// serviceClient connects with a new key of a service account.
func (s shell) serviceClient(name string) *client.Client {
	var key access.NewKey
	require.NoError(s.t, json.Unmarshal([]byte(s.has("auth service key create -o json "+name)), &key))

	return nodes.Connect(s.t, client.Config{
		Endpoints: []string{"in-process"},
		Dialer:    func(ctx context.Context, _ string) (net.Conn, error) { return s.sw.Dial(ctx) },
		Token:     "Basic " + base64.StdEncoding.EncodeToString([]byte(key.ID+":"+key.Secret)),
	})
}

type applicationCall struct {
	what string
	err  error
}

// applicationCalls uses every service as the application of this name would.
func applicationCalls(ctx context.Context, c *client.Client, name string) []applicationCall {
	errOf := func(_ any, err error) error { return err }
	writeUnder := func(lock *client.Lock, err error) error {
		if err != nil {
			return err
		}
		_, err = c.KV().Txn().Holding(lock.FencingToken()).Then(client.OpPut(name+"/schema", nil)).Commit(ctx)
		return errors.Join(err, lock.Release(ctx))
	}
	job := client.JobSpec{Target: client.JobTarget{Worker: &scheduling.WorkerTarget{Queue: "reports"}}}
	instance := client.InstanceSpec{Addresses: []string{"127.0.0.1"}, Port: 8080}

	return []applicationCall{
		{"put", errOf(c.KV().Put(ctx, name+"/plan", nil))},
		{"get", errOf(c.KV().Get(ctx, name+"/plan"))},
		{"watch", errOf(c.KV().Watch(ctx, name+"/"))},
		{"lock", writeUnder(c.Locks().Hold(ctx, name+"/migration", "me", time.Minute))},
		{"election", writeUnder(c.Elections().Hold(ctx, name, "me", time.Minute))},
		{"ID", errOf(c.Numgen().Next(ctx, name+".orders"))},
		{"configuration", errOf(c.Conf().Subscribe(ctx, client.ConfSubscription{Group: name}))},
		{"secret", errOf(c.Conf().Reveal(ctx, client.ConfAddress{Area: "default", Group: name, Key: "password"}, ""))},
		{"register", errOf(c.Naming().Register(ctx, client.Registration{Service: name, InstanceSpec: instance}))},
		{"look up", errOf(c.Naming().Resolve(ctx, "db-"+name, client.InstanceFilter{}))},
		{"telemetry", errOf(c.Traces().Export(ctx, traces.ExportRequest{Service: name}))},
		{"create topic", errOf(c.MQ().CreateTopic(ctx, name, client.TopicSpec{}))},
		{"create queue", errOf(c.MQ().CreateQueue(ctx, name, client.QueueSpec{}))},
		{"bind", errOf(c.MQ().Bind(ctx, client.Binding{Topic: name, Queue: name}))},
		{"publish", errOf(c.MQ().Publish(ctx, name, client.NewMessageOf("paid", nil)))},
		{"consume", consumeInTransaction(ctx, c, name)},
		{"define job", errOf(c.Jobs().Set(ctx, name+".jobs", "sales", job))},
		{"start job", errOf(c.Jobs().Run(ctx, name+".jobs", "sales", nil))},
		{"work", workOnOneRun(ctx, c, name+".jobs")},
	}
}

func consumeInTransaction(ctx context.Context, c *client.Client, queue string) error {
	messages, err := c.MQ().Take(ctx, client.TakeMessages{Queue: queue})
	if err != nil {
		return err
	}
	_, err = c.Transact(ctx, client.AckStep(queue, messages...))
	return err
}

func workOnOneRun(ctx context.Context, c *client.Client, area string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	err := c.Jobs().Work(ctx, client.JobWorker{Area: area, Queues: []string{"reports"}, Do: func(context.Context, *client.JobRun) error {
		cancel()
		return nil
	}})
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil
	}
	if err != nil {
		return err
	}
	return ctx.Err()
}
