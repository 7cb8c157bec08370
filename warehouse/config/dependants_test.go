package config_test

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/cluster"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/areas"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

// centre is the configuration centre and the areas of one node. It has the area asia.
type centre struct {
	*config.Service
	t       *testing.T
	ctx     context.Context
	areas   *areas.Service
	replica replica.Replica
}

// testRules restricts two users: dba to the group mysql, and both dba and operator to what is not secret.
// The user slow waits six seconds for each decision about a secret.
type testRules struct{}

func (testRules) Allow(_ context.Context, p auth.Principal, _ auth.Action, r auth.Resource) error {
	if p.Name == "slow" && r.Kind == "secret" {
		time.Sleep(6 * time.Second)
	}

	isRestricted := p.Name == "dba" || p.Name == "operator"
	isOutsideMySQL := r.Name != "default/mysql/password"
	if (isRestricted && r.Kind == "secret") || (p.Name == "dba" && isOutsideMySQL) {
		return errs.New(errs.Forbidden, "not allowed")
	}
	return nil
}

func startCentre(t *testing.T) *centre {
	t.Helper()
	return startCentreAt(t, clusterversion.Latest)
}

func startCentreAt(t *testing.T, version uint32) *centre {
	t.Helper()
	c := &centre{t: t, ctx: wait.Context(t)}
	hubs := cluster.NewHubs(t)
	t.Cleanup(func() { _ = c.Stop(context.Background()) }) // runs after the cluster's own

	cluster.New(t, cluster.Options{
		Nodes: 1, Memory: true, Events: hubs.Events,
		Register: func(reg *state.Registry) { config.Register(reg, areas.Register(reg)) },
		Before: func(m *cluster.Member) {
			var err error
			c.replica = m.Replica
			deps := config.Deps{Replica: m.Replica, Events: hubs.Of(m.ID), Auth: testRules{}, Keys: seal.NewKeyring(seal.NewKey())}
			c.Service, err = config.New(deps, config.DefaultConfig())
			require.NoError(t, err)
			require.NoError(t, c.Start(t.Context()))

			c.areas, err = areas.New(areas.Deps{Replica: m.Replica, Events: hubs.Of(m.ID)}, areas.DefaultConfig())
			require.NoError(t, err)
			c.areas.CheckChangesWith(c.Checker())
		},
	}).WaitLeader()

	raise := state.SetClusterVersion(version)
	require.NoError(t, errorOf(replica.Submit(c.ctx, c.replica, raise.Kind, raise.Payload)))
	_, err := c.areas.Create(c.ctx, &areasapi.CreateRequest{Name: "asia"})
	require.NoError(t, err)
	return c
}

// as returns the centre as another user sees it.
func (c centre) as(user string) *centre {
	c.ctx = auth.NewContext(c.ctx, auth.Principal{Name: user, Door: "test"})
	return &c
}

var (
	password     = api.Address{Area: "default", Group: "mysql", Key: "password"}
	asiaPassword = api.Address{Area: "asia", Group: "mysql", Key: "password"}
	database     = api.Address{Area: "default", Group: "shop", Key: "db.json"}
	asiaDatabase = api.Address{Area: "asia", Group: "shop", Key: "db.json"}
)

const (
	quotedPassword  = `{"password": "${mysql/password}"}`
	escapedPassword = `{"password": "${mysql/password|json}"}`
	barePassword    = `{"password": ${mysql/password}}`
	withQuote       = `k9"Lq`
)

func errorOf[T any](_ T, err error) error { return err }

func (c *centre) try(a api.Address, content string) error {
	return errorOf(c.Publish(c.ctx, api.PublishRequest{Address: a, Bytes: []byte(content)}))
}

func (c *centre) publish(a api.Address, content string) {
	c.t.Helper()
	require.NoError(c.t, c.try(a, content))
}

// publishUnchecked publishes without the check of dependants, as an older release did.
func (c *centre) publishUnchecked(a api.Address, content string) {
	c.t.Helper()
	require.NoError(c.t, replica.WithDraft(c.ctx, c.replica, func(ctx context.Context, d *replica.Draft) error {
		require.NoError(c.t, errorOf(c.Publish(ctx, api.PublishRequest{Address: a, Bytes: []byte(content)})))
		return errorOf(replica.Submit(c.ctx, c.replica, state.KindSteps, state.Steps(d.Steps)))
	}))
}

// publishUnescaped publishes a content as an older release stored it, with references that quotes do not escape.
func (c *centre) publishUnescaped(a api.Address, content string) {
	c.t.Helper()
	require.NoError(c.t, replica.WithDraft(c.ctx, c.replica, func(ctx context.Context, d *replica.Draft) error {
		require.NoError(c.t, errorOf(c.Publish(ctx, api.PublishRequest{Address: a, Bytes: []byte(content)})))
		write, err := table.DecodeWrite(d.Steps[0].Payload)
		require.NoError(c.t, err)
		write.Ops[0].Content.Escapes = false
		return errorOf(replica.Submit(c.ctx, c.replica, table.KindWrite, write.Ops.Encode()))
	}))
}

func (c *centre) trySecret(a api.Address, content string) error {
	return errorOf(c.Publish(c.ctx, api.PublishRequest{Address: a, Bytes: []byte(content), Secret: new(true)}))
}

func (c *centre) tryCanary(a api.Address, track, content string) error {
	rule := &api.Rule{Labels: map[string][]string{"track": {track}}}
	return errorOf(c.Gray(c.ctx, api.GrayRequest{Address: a, Name: track, Rule: rule, Bytes: []byte(content)}))
}

func (c *centre) trySchedule(a api.Address, content string, at time.Time) error {
	return errorOf(c.Publish(c.ctx, api.PublishRequest{Address: a, Bytes: []byte(content), At: &at}))
}

func (c *centre) value(a api.Address) string {
	c.t.Helper()
	e, err := c.Effective(c.ctx, api.EffectiveRequest{Area: a.Area, Group: a.Group, Key: a.Key})
	require.NoError(c.t, err)
	return string(e.Values[0].Bytes)
}

func TestChangesThatBreakADependant(t *testing.T) {
	for name, change := range map[string]func(c *centre) error{
		"publish":  func(c *centre) error { return c.try(password, withQuote) },
		"override": func(c *centre) error { return c.try(asiaPassword, withQuote) },
		"canary":   func(c *centre) error { return c.tryCanary(password, "beta", withQuote) },
		"schedule": func(c *centre) error { return c.trySchedule(password, withQuote, time.Now().Add(time.Hour)) },
		"rollback": func(c *centre) error {
			return errorOf(c.Rollback(c.ctx, api.RollbackRequest{Address: password, Number: 1}))
		},
		"draft": func(c *centre) error {
			require.NoError(c.t, errorOf(c.Draft(c.ctx, api.WriteRequest{Address: password, Bytes: []byte(withQuote)})))
			return c.try(password, withQuote)
		},
		"through another item": func(c *centre) error {
			inner := api.Address{Area: "default", Group: "vault", Key: "_inner"}
			c.publish(inner, "first")
			c.publish(password, "${vault/_inner}")
			return c.try(inner, withQuote)
		},
		"a fixed area": func(c *centre) error {
			c.publishUnescaped(database, `{"password": "${mysql/password@asia}"}`)
			c.publish(asiaDatabase, "{}")
			return c.try(asiaPassword, withQuote)
		},
		"deletion": func(c *centre) error {
			c.publish(password, "1")
			c.publish(database, barePassword)
			return errorOf(c.Delete(c.ctx, api.ChangeRequest{Address: password}))
		},
		"removal of an override": func(c *centre) error {
			c.publish(asiaDatabase, escapedPassword)
			c.publish(asiaPassword, withQuote)
			return errorOf(c.Delete(c.ctx, api.ChangeRequest{Address: asiaDatabase}))
		},
		"end of a canary": func(c *centre) error {
			require.NoError(c.t, c.tryCanary(database, "beta", escapedPassword))
			require.NoError(c.t, c.tryCanary(password, "beta", withQuote))
			return errorOf(c.GrayDrop(c.ctx, api.GrayEndRequest{Address: database, Name: "beta"}))
		},
		"promotion": func(c *centre) error {
			require.NoError(c.t, c.tryCanary(database, "beta", escapedPassword))
			require.NoError(c.t, c.tryCanary(password, "beta", withQuote))
			return errorOf(c.GrayPromote(c.ctx, api.GrayEndRequest{Address: password, Name: "beta"}))
		},
		"dry run of a clone": func(c *centre) error {
			c.publish(api.Address{Area: "default", Group: "other", Key: "password"}, withQuote)
			clone := api.CloneRequest{FromArea: "default", FromGroup: "other", ToArea: "asia", ToGroup: "mysql", DryRun: true}
			return errorOf(c.Clone(c.ctx, clone))
		},
		"creation of an area": func(c *centre) error {
			c.publishUnescaped(database, `{"password": "${mysql/password@japan}"}`)
			c.publish(password, withQuote)
			return errorOf(c.areas.Create(c.ctx, &areasapi.CreateRequest{Name: "japan"}))
		},
		"deletion of an area": func(c *centre) error {
			c.publish(password, "1")
			c.publish(database, `{"password": ${mysql/password@asia}}`)
			return errorOf(c.areas.Delete(c.ctx, &areasapi.DeleteRequest{Name: "asia"}))
		},
		"move of an area": func(c *centre) error {
			require.NoError(c.t, errorOf(c.areas.Create(c.ctx, &areasapi.CreateRequest{Name: "japan", Parent: "asia"})))
			c.publish(asiaDatabase, escapedPassword)
			c.publish(api.Address{Area: "japan", Group: "mysql", Key: "password"}, withQuote)
			return errorOf(c.areas.Update(c.ctx, &areasapi.UpdateRequest{Name: "japan", Parent: new("default")}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCentre(t)
				c.publish(password, withQuote)
				c.publish(password, "first")
				c.publishUnescaped(database, quotedPassword)

				err := change(c)
				require.True(t, errs.Has(err, errs.InvalidArgument), err)
				require.ErrorContains(t, err, "the dependant default/shop/db.json")
			})
		})
	}
}

func TestEachCanaryIsCheckedAlone(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "1")
		c.publish(maximum, "2")
		c.publish(database, `[${mysql/password}${shop/_max}, 3]`)

		// Only a client of both canaries would get [, 3].
		require.NoError(t, c.tryCanary(password, "beta", ""))
		tenth := api.GrayRequest{Address: maximum, Name: "tenth", Rule: &api.Rule{Percent: 10}, Bytes: []byte{}}
		require.NoError(t, errorOf(c.Gray(c.ctx, tenth)))

		require.ErrorContains(t, c.tryCanary(maximum, "gamma", "x"), "the canary release gamma of default/shop/_max")
		require.ErrorContains(t, c.tryCanary(maximum, "beta", ""), "not valid json", "the same rule selects the same clients")
	})
}

func TestTheFilterEscapesNestedReferences(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "a\"<\\\n")
		c.publish(database, escapedPassword)
		require.Equal(t, `{"password": "a\"<\\\n"}`, c.value(database))

		outer := api.Address{Area: "default", Group: "shop", Key: "outer.json"}
		c.publish(outer, `"${shop/db.json|json}"`)
		require.Equal(t, `"{\"password\": \"a\\\"<\\\\\\n\"}"`, c.value(outer))
	})
}

func TestATransactionChangesBothSides(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")
		c.publish(database, quotedPassword)

		both := func(shared, dependant string) error {
			step := func(a api.Address, content string) func(context.Context) error {
				return func(ctx context.Context) error {
					return errorOf(c.Publish(ctx, api.PublishRequest{Address: a, Bytes: []byte(content)}))
				}
			}
			return replica.Atomically(c.ctx, c.replica, step(password, shared), step(database, dependant))
		}
		require.ErrorContains(t, both("second", barePassword), "not valid json")
		require.NoError(t, both(`"second"`, barePassword))
		require.Equal(t, `{"password": "second"}`, c.value(database))
	})
}

// Each change is valid on its own, and both are checked before either is applied.
func TestConcurrentChangesCannotBreakADependantTogether(t *testing.T) {
	type item struct {
		address api.Address
		content string
	}
	for _, order := range [][2]item{{{password, withQuote}, {database, barePassword}}, {{database, barePassword}, {password, withQuote}}} {
		virtual.Test(t, func(t *testing.T) {
			c := startCentre(t)
			c.publish(password, "1")

			var checked [2][]state.Step
			for i, item := range order {
				require.NoError(t, replica.WithDraft(c.ctx, c.replica, func(ctx context.Context, d *replica.Draft) error {
					_, err := c.Publish(ctx, api.PublishRequest{Address: item.address, Bytes: []byte(item.content)})
					require.NoError(t, err)
					accepted, err := d.Checkers.Check(c.ctx, d.Steps, false /* isRetry */)
					checked[i] = accepted.Steps
					return err
				}))
			}

			require.NoError(t, errorOf(replica.Submit(c.ctx, c.replica, state.KindSteps, state.Steps(checked[0]))))
			err := errorOf(replica.Submit(c.ctx, c.replica, state.KindSteps, state.Steps(checked[1])))
			require.True(t, state.IsCheckOutdated(err), err)
		})
	}
}

func TestAnAreaConflictsWithTheFirstReferenceToIt(t *testing.T) {
	changes := map[string]func(context.Context, *centre) error{
		"create": func(ctx context.Context, c *centre) error {
			return errorOf(c.areas.Create(ctx, &areasapi.CreateRequest{Name: "eu"}))
		},
		"delete": func(ctx context.Context, c *centre) error {
			return errorOf(c.areas.Delete(ctx, &areasapi.DeleteRequest{Name: "asia"}))
		},
		"refer": func(ctx context.Context, c *centre) error {
			return errorOf(c.Publish(ctx, api.PublishRequest{Address: database, Bytes: []byte("[${mysql/password@asia}]")}))
		},
		"refer ahead": func(ctx context.Context, c *centre) error {
			content := []byte("a: b ${mysql/password@eu}")
			return errorOf(c.Publish(ctx, api.PublishRequest{Address: database, Type: api.YAML, Bytes: content, Force: true}))
		},
	}
	for _, order := range [][2]string{{"refer ahead", "create"}, {"delete", "refer"}, {"refer", "delete"}} {
		virtual.Test(t, func(t *testing.T) {
			c := startCentre(t)
			c.publish(password, `"one: two"`)

			var checked replica.Checked
			require.NoError(t, replica.WithDraft(c.ctx, c.replica, func(ctx context.Context, d *replica.Draft) (err error) {
				require.NoError(t, changes[order[1]](ctx, c))
				checked, err = d.Checkers.Check(c.ctx, d.Steps, false /* isRetry */)
				return err
			}))
			require.NoError(t, changes[order[0]](c.ctx, c))

			err := errorOf(replica.Submit(c.ctx, c.replica, state.KindSteps, state.Steps(checked.Steps)))
			require.True(t, state.IsCheckOutdated(err), "%v: %v", order, err)
			require.Equal(t, errs.InvalidArgument, errs.CodeOf(changes[order[1]](c.ctx, c)), order)
		})
	}
}

// interferingChecker lets another change happen after the first check.
type interferingChecker struct {
	replica.Checker
	interfere func()
}

func (i *interferingChecker) Check(ctx context.Context, steps []state.Step, isRetry bool) (replica.Checked, error) {
	checked, err := i.Checker.Check(ctx, steps, isRetry)
	if !isRetry {
		i.interfere()
	}
	return checked, err
}

func TestATransactionWithARequestIDIsCheckedAgain(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(database, quotedPassword)
		var write state.Step
		require.NoError(t, replica.WithDraft(c.ctx, c.replica, func(ctx context.Context, d *replica.Draft) error {
			_, err := c.Publish(ctx, api.PublishRequest{Address: password, Bytes: []byte("mine")})
			write = d.Steps[0]
			return err
		}))

		opened, err := c.replica.Propose(c.ctx, state.OpenSession(0))
		require.NoError(t, err)
		session, err := state.SessionID(opened.Data)
		require.NoError(t, err)
		transact := func(interfere func()) {
			ctx := command.NewContext(c.ctx, command.RequestID{Session: session, Seq: 1})
			step := func(ctx context.Context) error {
				_, _, err := replica.SubmitChecked(ctx, c.replica, &interferingChecker{c.Checker(), interfere}, write.Kind, write.Payload)
				return err
			}
			require.NoError(t, errorOf(replica.Together(ctx, c.replica, []func(context.Context) error{step})))
		}

		transact(func() { c.publish(password, "theirs") })
		require.Equal(t, "mine", c.value(password))

		c.publish(password, "later")
		transact(func() {})
		require.Equal(t, "later", c.value(password), "the client's retry must not take effect again")
	})
}

func TestConcurrentValidChangesAllSucceed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(database, quotedPassword)

		var wg sync.WaitGroup
		for i := range 16 {
			wg.Go(func() {
				if err := c.try(password, strconv.Itoa(i)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

func TestAnInvalidDependantBlocksNoRepair(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		user := api.Address{Area: "default", Group: "mysql", Key: "user"}
		c.publishUnescaped(database, `["${mysql/user}", "${mysql/password}"]`)

		c.publishUnchecked(user, withQuote)
		c.publishUnchecked(password, withQuote)

		c.publish(user, "ann")
		c.publish(password, "first")
		require.Error(t, c.try(user, withQuote))
	})
}

func TestAnExistingCycleIsReportedOnRead(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(asiaDatabase, quotedPassword)
		c.publishUnchecked(password, "${shop/db.json}")

		e, err := c.Effective(c.ctx, api.EffectiveRequest{Area: "asia", Group: "shop"})
		require.NoError(t, err)
		require.Len(t, e.Values[0].Problems, 1)
		require.Contains(t, e.Values[0].Problems[0], "reference cycle")
	})
}

func TestARejectionRevealsNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		require.NoError(t, c.trySecret(password, "first"))
		c.publishUnescaped(database, quotedPassword)

		err := c.as("dba").trySecret(password, withQuote)
		require.ErrorContains(t, err, "that you may not read")
		require.NotContains(t, err.Error(), "db.json")
		require.Empty(t, errs.From(err).Details[0].Value)

		err = c.as("operator").trySecret(password, withQuote)
		require.ErrorContains(t, err, "default/shop/db.json")
		require.ErrorContains(t, err, "details are withheld")

		// A duplicate key must not confirm a guess.
		guess := api.Address{Area: "default", Group: "shop", Key: "guess"}
		c.publish(guess, "wrong")
		c.publish(api.Address{Area: "default", Group: "shop", Key: "probe.yaml"}, "${mysql/password}: 1\n${shop/guess}: 2")
		require.NoError(t, c.as("operator").try(guess, "first"))
	})
}

func TestAScheduledReleaseWaitsForItsDependant(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		other := api.Address{Area: "default", Group: "shop", Key: "other"}
		at := time.Now().Add(time.Second)
		c.publish(password, "first")
		c.publish(other, "old")
		require.NoError(t, c.trySchedule(password, withQuote, at))
		require.NoError(t, c.trySchedule(other, "new", at))
		c.publishUnescaped(database, quotedPassword)

		time.Sleep(10 * time.Second)
		require.Equal(t, "first", c.value(password))
		require.Equal(t, "new", c.value(other))
		require.Contains(t, c.scheduleNotices()[0], "default/mysql/password is overdue")

		c.publish(database, escapedPassword)
		wait.For(t, "the release", func() bool { return c.value(password) == withQuote })
	})
}
