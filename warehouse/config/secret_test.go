package config_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
)

func (c *centre) delete(a api.Address) {
	c.t.Helper()
	require.NoError(c.t, errorOf(c.Delete(c.ctx, api.ChangeRequest{Address: a})))
}

func (c *centre) publishPlain(a api.Address, content string) {
	c.t.Helper()
	require.NoError(c.t, errorOf(c.Publish(c.ctx, api.PublishRequest{Address: a, Bytes: []byte(content), Secret: new(false)})))
}

// publishStep returns a step of a transaction.
func (c *centre) publishStep(a api.Address, content string, secret *bool) func(context.Context) error {
	return func(ctx context.Context) error {
		return errorOf(c.Publish(ctx, api.PublishRequest{Address: a, Bytes: []byte(content), Secret: secret}))
	}
}

func TestANewValueOfASecretIsSecret(t *testing.T) {
	situations := map[string]func(c *centre){
		"override": func(c *centre) { require.NoError(c.t, c.trySecret(password, "first")) },
		"override of a global": func(c *centre) {
			require.NoError(c.t, c.trySecret(api.Address{Area: "default", Group: api.GlobalGroup, Key: "password"}, "first"))
		},
		"after a deletion": func(c *centre) {
			require.NoError(c.t, c.trySecret(asiaPassword, "first"))
			c.delete(asiaPassword)
		},
		"after a discarded draft": func(c *centre) {
			require.NoError(c.t, errorOf(c.Draft(c.ctx, api.WriteRequest{Address: asiaPassword, Bytes: []byte("first"), Secret: new(true)})))
			require.NoError(c.t, errorOf(c.Discard(c.ctx, api.ChangeRequest{Address: asiaPassword})))
		},
	}
	source := api.Address{Area: "default", Group: "source", Key: "password"}
	writers := map[string]struct {
		write func(c *centre) error
		which string
	}{
		"publish":  {func(c *centre) error { return c.try(asiaPassword, "new") }, "release"},
		"draft":    {func(c *centre) error { return c.tryDraft(asiaPassword, "new") }, "draft"},
		"canary":   {func(c *centre) error { return c.tryCanary(asiaPassword, "beta", "new") }, "gray:beta"},
		"schedule": {func(c *centre) error { return c.trySchedule(asiaPassword, "new", time.Now().Add(time.Hour)) }, "scheduled"},
		"clone": {func(c *centre) error {
			clone := api.CloneRequest{FromArea: "default", FromGroup: "source", ToArea: "asia", ToGroup: "mysql", IfExists: api.IfExistsOverwrite}
			return errorOf(c.Clone(c.ctx, clone))
		}, "release"},
		"transaction": {func(c *centre) error {
			return replica.Atomically(c.ctx, c.replica, c.publishStep(maximum, "1", nil), c.publishStep(asiaPassword, "new", nil))
		}, "release"},
	}

	for situation, prepare := range situations {
		for name, w := range writers {
			t.Run(situation+"/"+name, func(t *testing.T) {
				virtual.Test(t, func(t *testing.T) {
					c := startCentre(t)
					c.publish(source, "new")
					prepare(c)

					require.NoError(t, w.write(c))
					require.True(t, c.item(asiaPassword, w.which).Secret, "the new value should be secret")
				})
			})
		}
	}
}

func TestAnOverrideIsPlainIfTheUserSaysSo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		require.NoError(t, errorOf(c.areas.Create(c.ctx, &areasapi.CreateRequest{Name: "japan", Parent: "asia"})))
		require.NoError(t, c.trySecret(password, "first"))

		c.publishPlain(asiaPassword, "none")
		for _, a := range []api.Address{asiaPassword, {Area: "japan", Group: "mysql", Key: "password"}} {
			c.publish(a, "still none")
			require.False(t, c.item(a, "").Secret, "%s should follow the nearest release, which is plain", a.Path())
		}
	})
}

func TestATransactionCannotOverrideItsOwnSecretUnasked(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		both := func(secret *bool) error {
			return replica.Atomically(c.ctx, c.replica, c.publishStep(password, "first", new(true)), c.publishStep(asiaPassword, "second", secret))
		}
		requireCode(t, errs.InvalidArgument, both(nil), "set secret to true or false")
		require.NoError(t, both(new(false)))
	})
}

func TestPlainReleasesBeforeASecretAreSecret(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, "hunter2")
		require.NoError(t, c.tryDraft(password, "hunter3"))
		require.NoError(t, c.trySecret(password, "hunter2"))

		requireConcealed := func(which string) {
			t.Helper()
			require.Empty(t, c.item(password, which).Bytes, "the content of %s", which)
			diff, err := c.Diff(c.ctx, api.DiffRequest{Address: password, From: which, To: "release"})
			require.NoError(t, err)
			require.NotContains(t, diff.Unified, "hunter")
		}
		requireConcealed("draft")
		requireConcealed("1")
		revealed, err := c.Item(c.ctx, api.ItemRequest{Address: password, Which: "1", Reveal: true})
		require.NoError(t, err)
		require.Equal(t, "hunter2", string(revealed.Bytes))
		requireCode(t, errs.Conflict, errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password, Force: true})), "is plain text from before")

		// A user who may write must not uncover the release by making the item plain.
		c.as("operator").publishPlain(password, "none")
		requireConcealed("1")
		require.Empty(t, c.item(password, "").Warnings[0].Diff, "the changes since the base of the draft")
		history, err := c.History(c.ctx, api.HistoryRequest{Address: password})
		require.NoError(t, err)
		require.Empty(t, history.Releases[2].Hash)
		c.archive(func(m *api.Archived) {
			for _, part := range m.Parts {
				require.EqualValues(t, 3, part.Number, "the only release to export")
			}
		}, api.WithHistory)

		require.NoError(t, errorOf(c.Rollback(c.as("operator").ctx, api.RollbackRequest{Address: password, Number: 1})))
		requireConcealed("release")
		require.Equal(t, "hunter2", c.value(password))
	})
}
