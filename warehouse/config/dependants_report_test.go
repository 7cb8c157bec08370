package config_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/internal/table"
)

var maximum = api.Address{Area: "default", Group: "shop", Key: "_max"}

// problemsOf returns the problems of a successful change as one text.
func (c *centre) problemsOf(item *api.Item, err error) string {
	c.t.Helper()
	require.NoError(c.t, err)
	return strings.Join(item.Problems, "\n")
}

// readProblems returns the problems of an effective value as one text.
func (c *centre) readProblems(a api.Address) string {
	c.t.Helper()
	e, err := c.Effective(c.ctx, api.EffectiveRequest{Area: a.Area, Group: a.Group, Key: a.Key})
	require.NoError(c.t, err)
	return strings.Join(e.Values[0].Problems, "\n")
}

func TestRejectionsNameTheCause(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "1")
		c.publishUnescaped(database, quotedPassword)

		err := c.tryCanary(password, "beta", withQuote)
		require.ErrorContains(t, err, "the canary release beta of default/mysql/password")
		require.ErrorContains(t, err, "write ${mysql/password|json}")

		c.publish(database, barePassword)
		require.NotContains(t, c.try(password, withQuote).Error(), "|json")
		err = errorOf(c.Delete(c.ctx, api.ChangeRequest{Address: password}))
		require.ErrorContains(t, err, "${mysql/password} unresolved")
		require.NotContains(t, err.Error(), "another value")

		c.publish(database, escapedPassword)
		c.publish(password, withQuote)
		err = errorOf(c.Rollback(c.ctx, api.RollbackRequest{Address: database, Number: 1}))
		require.ErrorContains(t, err, "write ${mysql/password|json}")
	})
}

func TestForceOverridesTheCheck(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")
		c.publishUnescaped(database, quotedPassword)

		forced := api.PublishRequest{Address: password, Bytes: []byte(withQuote), Force: true}
		require.Contains(t, c.problemsOf(c.Publish(c.ctx, forced)), "the dependant default/shop/db.json invalid")
		require.Contains(t, c.readProblems(database), "not valid json")

		c.publish(password, "first")
		require.Empty(t, c.readProblems(database))
		require.NotEmpty(t, c.problemsOf(c.Rollback(c.ctx, api.RollbackRequest{Address: password, Number: 2, Force: true})))

		c.publish(password, "first")
		forced.At = new(time.Now().Add(time.Hour))
		require.ErrorContains(t, errorOf(c.Publish(c.ctx, forced)), "change the dependant first", "nobody could force it when it is due")
	})
}

func TestForceIsAdvisedOnlyWhereItIsAccepted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")
		c.publishUnescaped(database, quotedPassword)

		require.ErrorContains(t, errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password, Bytes: []byte(withQuote)})), "with force")
		require.ErrorContains(t, c.tryCanary(password, "beta", withQuote), "with force")

		err := c.trySchedule(password, withQuote, time.Now().Add(time.Hour))
		require.ErrorContains(t, err, "change the dependant first")
		require.NotContains(t, err.Error(), "force")
	})
}

func TestForceOverridesTheCheckOfADeletion(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "1")
		c.publish(database, barePassword)
		plain, forced := api.ChangeRequest{Address: password}, api.ChangeRequest{Address: password, Force: true}
		inTransaction := func(request api.ChangeRequest) error {
			step := func(ctx context.Context) error { return errorOf(c.Delete(ctx, request)) }
			return errorOf(replica.Together(c.ctx, c.replica, []func(context.Context) error{step}))
		}

		require.ErrorContains(t, errorOf(c.Delete(c.ctx, plain)), "repeat this with force")
		require.ErrorContains(t, inTransaction(plain), "delete the item on its own, with force")
		require.ErrorContains(t, inTransaction(forced), "no force in a transaction")
		require.ErrorContains(t, errorOf(c.Discard(c.ctx, forced)), "no force here")

		require.Contains(t, c.problemsOf(c.Delete(c.ctx, forced)), "the dependant default/shop/db.json invalid")
		require.Contains(t, c.readProblems(database), "item not found")
	})
}

func TestDeletionsWarnOfTheirDependants(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")
		c.publish(database, `["${mysql/password}", "${mysql/password@asia}"]`)

		err := errorOf(c.areas.Delete(c.ctx, &areasapi.DeleteRequest{Name: "asia"}))
		require.ErrorContains(t, err, "${mysql/password@asia} unresolved in every area")

		c.publish(asiaPassword, "second") // so the references still resolve there
		problems := c.problemsOf(c.Delete(c.ctx, api.ChangeRequest{Address: password}))
		require.Contains(t, problems, "leaves ${mysql/password} unresolved in the dependant default/shop/db.json")
	})
}

func TestMistypedFiltersAreProblems(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")

		for text, isProblem := range map[string]bool{
			"${mysql/password|yaml}": true, "${mysql/password | json}": true, "${mysql/password|JSON}": true, "${mysql/password|json@asia}": true,
			"${mysql/password@asia|json}": false, "${mysql/other|yaml}": false, "$${mysql/password|yaml}": false, "${HOME|upper}": false,
		} {
			content := []byte(strconv.Quote(text))
			validity, err := c.Validate(c.ctx, api.ValidateRequest{Area: "default", Group: "shop", Key: "db.json", Bytes: content})
			require.NoError(t, err)
			published := c.problemsOf(c.Publish(c.ctx, api.PublishRequest{Address: database, Bytes: content}))

			for _, problems := range []string{strings.Join(validity.Problems, "\n"), published, c.readProblems(database)} {
				require.Equal(t, isProblem, strings.Count(problems, text+" is not a reference") == 1, "%s: %s", text, problems)
			}
		}
	})
}

// An older release took the filter for text, and did not check that the author may read its item.
func TestTheFilterStaysTextInOlderContents(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")
		c.publish(maximum, "1")

		require.NoError(t, replica.WithDraft(c.ctx, c.replica, func(ctx context.Context, d *replica.Draft) error {
			content := []byte(`[${shop/_max}, "${mysql/password|json}"]`)
			require.NoError(t, errorOf(c.Publish(ctx, api.PublishRequest{Address: database, Bytes: content})))
			write, err := table.DecodeWrite(d.Steps[0].Payload)
			require.NoError(t, err)
			write.Ops[0].Content.Filters = false
			return errorOf(replica.Submit(c.ctx, c.replica, state.KindSteps, state.Steps([]state.Step{{Kind: table.KindWrite, Payload: write.Ops.Encode()}})))
		}))

		const asText = `[1, "${mysql/password|json}"]`
		require.Equal(t, asText, c.value(database))
		require.Contains(t, c.readProblems(database), "written before")

		c.publish(database, escapedPassword)
		require.NoError(t, errorOf(c.Rollback(c.ctx, api.RollbackRequest{Address: database, Number: 1})))
		require.NoError(t, errorOf(c.Clone(c.ctx, api.CloneRequest{FromArea: "default", FromGroup: "shop", ToArea: "asia"})))
		require.Equal(t, asText, c.value(database))
		require.Equal(t, asText, c.value(asiaDatabase))
	})
}

func TestAValueWithAnUnreadableSecretIsSkipped(t *testing.T) {
	const content = `["${mysql/password}", ${shop/_max}]`
	for name, prepare := range map[string]func(*centre){
		"it refers to a secret": func(c *centre) {
			require.NoError(c.t, c.trySecret(password, "first"))
			c.publish(database, content)
		},
		"it is a secret": func(c *centre) {
			c.publish(password, "first")
			require.NoError(c.t, c.trySecret(database, content))
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCentre(t)
				c.publish(maximum, "1")
				prepare(c)
				require.ErrorContains(t, c.try(maximum, "many"), "not valid json")

				problems := c.problemsOf(c.Publish(c.as("operator").ctx, api.PublishRequest{Address: maximum, Bytes: []byte("many")}))
				require.Contains(t, problems, "not checked against the dependant default/shop/db.json")
				require.NotContains(t, problems, "first")
				require.Contains(t, c.readProblems(database), "not valid json")
			})
		})
	}
}

func TestASkippedValueHidesNoOther(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")
		require.NoError(t, c.trySecret(database, quotedPassword))

		problems := c.problemsOf(c.Publish(c.as("dba").ctx, api.PublishRequest{Address: password, Bytes: []byte("second")}))
		require.Contains(t, problems, "not checked against an item that depends on it")
		require.NotContains(t, problems, "shop")

		c.publishPlain(asiaDatabase, "{}")
		c.publishUnescaped(asiaDatabase, quotedPassword)
		require.ErrorContains(t, c.as("dba").try(password, withQuote), "that you may not read")
	})
}

// A user who may replace a secret but not read it knows only the new one.
func TestReplacingAnUnreadableSecret(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		dba := c.as("dba")
		require.NoError(t, c.trySecret(password, "first"))
		c.publish(maximum, "1")
		c.publishUnescaped(database, `["${mysql/password}", ${shop/_max}]`)
		require.ErrorContains(t, dba.trySecret(password, withQuote), "would make invalid")

		c.publishUnchecked(maximum, "many")
		require.NoError(t, dba.trySecret(password, "second"), "the dependant is invalid already")
	})
}

func TestAnUnreadableSecretLetsNoSyntaxErrorIntoATransaction(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		require.NoError(t, c.trySecret(password, "first"))

		publish := func(content string) error {
			step := func(ctx context.Context) error {
				return errorOf(c.Publish(ctx, api.PublishRequest{Address: database, Bytes: []byte(content)}))
			}
			return errorOf(replica.Together(c.as("operator").ctx, c.replica, []func(context.Context) error{step}))
		}
		require.ErrorContains(t, publish(quotedPassword+"}"), "not valid json")
		require.NoError(t, publish(quotedPassword))
	})
}

func TestACheckThatTakesTooLongOnlyWarns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		require.NoError(t, c.trySecret(maximum, "1"))
		c.publish(password, "first")
		c.publish(api.Address{Area: "default", Group: "shop", Key: "a"}, "${shop/_max} ${mysql/password}")
		c.publishUnescaped(database, quotedPassword)

		change := api.PublishRequest{Address: password, Bytes: []byte(withQuote)}
		require.Contains(t, c.problemsOf(c.Publish(c.as("slow").ctx, change)), "were not checked, because that would take too long")
	})
}
