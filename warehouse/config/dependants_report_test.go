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
		c.publish(database, quotedPassword)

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
		c.publish(database, quotedPassword)

		forced := api.PublishRequest{Address: password, Bytes: []byte(withQuote), Force: true}
		require.Contains(t, c.problemsOf(c.Publish(c.ctx, forced)), "the dependant default/shop/db.json invalid")
		require.Contains(t, c.readProblems(database), "not valid json")

		c.publish(password, "first")
		require.Empty(t, c.readProblems(database))
		require.NotEmpty(t, c.problemsOf(c.Rollback(c.ctx, api.RollbackRequest{Address: password, Number: 2, Force: true})))

		forced.At = new(time.Now().Add(time.Hour))
		require.ErrorContains(t, errorOf(c.Publish(c.ctx, forced)), "force")
	})
}

func TestForceIsAdvisedOnlyWhereItIsAccepted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")
		c.publish(database, quotedPassword)

		require.ErrorContains(t, errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password, Bytes: []byte(withQuote)})), "with force")
		for _, err := range []error{c.trySchedule(password, withQuote, time.Now().Add(time.Hour)), c.tryCanary(password, "beta", withQuote)} {
			require.ErrorContains(t, err, "change the dependant first")
			require.NotContains(t, err.Error(), "force")
		}
	})
}

func TestDeletionsWarnOfTheirDependants(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")
		c.publish(database, `["${mysql/password}", "${mysql/password@asia}"]`)

		deleted, err := c.areas.Delete(c.ctx, &areasapi.DeleteRequest{Name: "asia"})
		require.NoError(t, err)
		require.Contains(t, deleted.Warning, "${mysql/password@asia} unresolved in the dependant default/shop/db.json")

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

// It runs in real time, because a schema needs a child process.
func TestAnUnreadableSecretHidesNoBreak(t *testing.T) {
	c := startCentre(t)
	operator := c.as("operator")
	require.NoError(t, c.trySecret(password, withQuote))
	require.ErrorContains(t, operator.try(database, quotedPassword), "not valid json")

	require.NoError(t, c.trySecret(password, "good"))
	c.publish(maximum, "10")
	c.publish(database, `{"password": "${mysql/password}", "max": ${shop/_max}}`)
	schema := `{"properties": {"password": {"const": "good"}, "max": {"maximum": 100}}}`
	require.NoError(t, errorOf(c.Settings(c.ctx, api.SettingsRequest{Address: database, Schema: &schema})))

	require.NoError(t, operator.try(maximum, "20"))
	require.ErrorContains(t, operator.try(maximum, "5000"), "does not match the item's schema")
	require.ErrorContains(t, operator.try(maximum, "many"), "not valid json")
}

func TestASchemaRevealsNoBooleanSecret(t *testing.T) {
	c := startCentre(t)
	require.NoError(t, c.trySecret(password, "false"))
	c.publish(maximum, "1")
	c.publish(database, `{"secret": ${mysql/password}, "guess": ${shop/_max}}`)
	schema := `{"if": {"properties": {"guess": {"const": 2}}}, "then": {"properties": {"secret": {"const": true}}}}`
	require.NoError(t, errorOf(c.Settings(c.ctx, api.SettingsRequest{Address: database, Schema: &schema})))

	require.ErrorContains(t, c.try(maximum, "2"), "does not match the item's schema")
	require.NoError(t, c.as("operator").try(maximum, "2"))
}

func TestACheckThatIsTooLargeOnlyWarns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "first")
		c.publish(api.Address{Area: "default", Group: "shop", Key: "text"}, "${mysql/password}")
		c.publish(api.Address{Area: "default", Group: "shop", Key: "db.yaml"}, "password: ${mysql/password}")

		large := api.PublishRequest{Address: password, Bytes: []byte(strings.Repeat("x", 3<<20))}
		require.Contains(t, c.problemsOf(c.Publish(c.ctx, large)), "1 of the items that depend on this change were not checked")
	})
}

func TestAStandInIsValidWhereItsSecretIs(t *testing.T) {
	for key, format := range map[string]struct {
		content string
		secrets []string
	}{
		"db.json": {`[${mysql/password}, "${shop/_max}"]`, []string{"1e5", "-2.50E-7", "0e0", `{"a": 3e+8}`, "false", "null"}},
		"db.yaml": {`[${mysql/password}, "${shop/_max}"]`, []string{`"\x41\e\U0001F600"`}},
		"db.toml": {`a = [${mysql/password}, "${shop/_max}"]`, []string{"1_0e5", "0xdead_beef", "0o17", "0b10", "2027-09-30T23:59:00.5Z"}},
	} {
		virtual.Test(t, func(t *testing.T) {
			c := startCentre(t)
			require.NoError(t, c.trySecret(password, "1"))
			c.publish(api.Address{Area: "default", Group: "shop", Key: key}, format.content)

			for _, secret := range format.secrets {
				require.NoError(t, c.trySecret(password, secret))
				require.ErrorContains(t, c.as("operator").try(maximum, withQuote), key, secret)
			}
		})
	}
}

func TestAnUnparsableStandInCausesAWarning(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		require.NoError(t, c.trySecret(password, "inf"))
		c.publish(api.Address{Area: "default", Group: "shop", Key: "db.toml"}, `a = [${mysql/password}, "${shop/_max}"]`)

		problems := c.problemsOf(c.Publish(c.as("operator").ctx, api.PublishRequest{Address: maximum, Bytes: []byte(withQuote)}))
		require.Contains(t, problems, "could not be checked against the dependant default/shop/db.toml")
	})
}
