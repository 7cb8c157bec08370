package config_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/config/api"
)

func (c *centre) tryDraft(a api.Address, content string) error {
	return errorOf(c.Draft(c.ctx, api.WriteRequest{Address: a, Bytes: []byte(content)}))
}

func (c *centre) item(a api.Address, which string) *api.ItemContent {
	c.t.Helper()
	item, err := c.Item(c.ctx, api.ItemRequest{Address: a, Which: which})
	require.NoError(c.t, err)
	return item
}

// scheduleNotices returns the texts of the notices about scheduled releases.
func (c *centre) scheduleNotices() (texts []string) {
	rules := c.Rules()
	for _, n := range rules[len(rules)-1].Judge(c.ctx) {
		texts = append(texts, n.Text)
	}
	return texts
}

func requireCode(t *testing.T, want errs.Code, err error, text string) {
	t.Helper()
	require.Equal(t, want, errs.CodeOf(err), "the error is %v", err)
	require.ErrorContains(t, err, text)
}

func TestStaleContentNeedsForce(t *testing.T) {
	for name, publish := range map[string]func(c *centre, force bool) error{
		"draft": func(c *centre, force bool) error {
			return errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password, Force: force}))
		},
		"draft at a time": func(c *centre, force bool) error {
			return errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password, At: new(time.Now().Add(time.Second)), Force: force}))
		},
		"several drafts": func(c *centre, force bool) error {
			drafts := []api.DraftOf{{Address: password, Revision: c.item(password, "").Revision}}
			return errorOf(c.PublishDrafts(c.ctx, api.PublishDraftsRequest{Items: drafts, Force: force}))
		},
		"draft as a canary": func(c *centre, force bool) error {
			return errorOf(c.Gray(c.ctx, api.GrayRequest{Address: password, Name: "all", Rule: &api.Rule{Percent: 100}, Draft: true, Force: force}))
		},
		"wider canary": func(c *centre, force bool) error {
			return errorOf(c.Gray(c.ctx, api.GrayRequest{Address: password, Name: "beta", Rule: &api.Rule{Percent: 100}, Force: force}))
		},
		"wider canary with its content": func(c *centre, force bool) error {
			req := api.GrayRequest{Address: password, Name: "beta", Rule: &api.Rule{Percent: 100}, Bytes: []byte("prepared"), Force: force}
			return errorOf(c.Gray(c.ctx, req))
		},
		"canary": func(c *centre, force bool) error {
			return errorOf(c.GrayPromote(c.ctx, api.GrayEndRequest{Address: password, Name: "beta", Force: force}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCentre(t)
				c.publish(password, "one")
				require.NoError(t, c.tryDraft(password, "prepared"))
				require.NoError(t, c.tryCanary(password, "beta", "prepared"))
				c.as("ann").publish(password, "hotfix")

				requireCode(t, errs.Conflict, publish(c, false), "prepared before release 2 (by ann)")
				require.Equal(t, "hotfix", c.value(password))

				require.NoError(t, publish(c, true))
				wait.For(t, "the forced content", func() bool { return c.value(password) == "prepared" })
			})
		})
	}
}

func TestAStaleCanaryMayOnlyShrink(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		try := func(percent float64, content []byte) error {
			rule := &api.Rule{Labels: map[string][]string{"track": {"beta"}}, Percent: percent}
			return errorOf(c.Gray(c.ctx, api.GrayRequest{Address: password, Name: "beta", Rule: rule, Bytes: content}))
		}
		c.publish(password, "one")
		require.NoError(t, try(5, []byte("canary")))
		require.NoError(t, try(0, nil), "it is not stale yet")
		c.publish(password, "hotfix")

		require.NoError(t, try(50, nil), "no percentage means all")
		require.NoError(t, try(50, []byte("canary")), "nothing changes")
		requireCode(t, errs.Conflict, try(51, nil), "is stale")
		requireCode(t, errs.Conflict, try(0, nil), "is stale")
		require.NoError(t, try(100, []byte("canary and hotfix")))
	})
}

func TestOrdinaryWorkOnDraftsHasNoConflict(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		ann, bob := c.as("ann"), c.as("bob")
		publishDraft := func() error { return errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password})) }
		c.publish(password, "one")

		require.NoError(t, ann.tryDraft(password, "two"))
		require.NoError(t, ann.tryDraft(password, "three"), "an author's own draft")
		require.NoError(t, bob.tryDraft(password, "three"), "the same content")
		c.publish(password, "hotfix")
		require.NoError(t, errorOf(c.Rollback(c.ctx, api.RollbackRequest{Address: password, Number: 1})))
		require.NoError(t, publishDraft(), "the release in between was rolled back")

		require.NoError(t, ann.tryDraft(password, "four"))
		ann.publish(password, "four")
		require.NoError(t, bob.tryDraft(password, "five"), "the earlier draft has become the release")
		require.NoError(t, publishDraft())
	})
}

func TestAnotherUsersDraftNeedsForce(t *testing.T) {
	for name, replace := range map[string]func(c *centre, force bool) error{
		"draft": func(c *centre, force bool) error {
			return errorOf(c.Draft(c.ctx, api.WriteRequest{Address: password, Bytes: []byte("second"), Force: force}))
		},
		"drafted deletion": func(c *centre, force bool) error {
			return errorOf(c.DraftDeletion(c.ctx, api.ChangeRequest{Address: password, Force: force}))
		},
		"deletion": func(c *centre, force bool) error {
			return errorOf(c.Delete(c.ctx, api.ChangeRequest{Address: password, Force: force}))
		},
		"clone":   func(c *centre, force bool) error { return c.cloneAsDraft(force, false /* dryRun */) },
		"dry run": func(c *centre, force bool) error { return c.cloneAsDraft(force, true /* dryRun */) },
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCentre(t)
				c.publish(password, "one")
				c.publish(asiaPassword, "second")
				require.NoError(t, c.as("ann").tryDraft(password, "first"))

				requireCode(t, errs.Conflict, replace(c.as("bob"), false), "has a draft by ann")
				require.Equal(t, "first", string(c.item(password, "draft").Bytes))
				require.NoError(t, replace(c.as("bob"), true))
			})
		})
	}
}

func (c *centre) cloneAsDraft(force, dryRun bool) error {
	return errorOf(c.Clone(c.ctx, api.CloneRequest{
		FromArea: "asia", FromGroup: "mysql", ToArea: "default", IfExists: api.IfExistsOverwrite, Draft: true, Force: force, DryRun: dryRun,
	}))
}

func TestATransactionHasTheSameConflicts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		require.NoError(t, c.as("ann").tryDraft(password, "first"))

		err := replica.Atomically(c.as("bob").ctx, c.replica,
			func(ctx context.Context) error {
				return errorOf(c.Publish(ctx, api.PublishRequest{Address: maximum, Bytes: []byte("1")}))
			},
			func(ctx context.Context) error {
				return errorOf(c.Draft(ctx, api.WriteRequest{Address: password, Bytes: []byte("second")}))
			})
		requireCode(t, errs.Conflict, err, "has a draft by ann")
	})
}

func TestASecondScheduledReleaseNeedsForce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		friday, monday := time.Now().Add(time.Hour), time.Now().Add(2*time.Hour)
		require.NoError(t, c.trySchedule(password, "sale", friday))

		requireCode(t, errs.Conflict, c.trySchedule(password, "no sale", monday), "has scheduled for")
		require.NoError(t, c.tryDraft(password, "no sale"))
		requireCode(t, errs.Conflict, errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password, At: &monday})), "has scheduled for")
		require.NoError(t, c.trySchedule(password, "sale", monday), "only the time changes")

		require.NoError(t, errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password, At: &monday, Force: true})))
		require.Equal(t, "no sale", string(c.item(password, "scheduled").Bytes))
	})
}

func TestDeletingScheduledContentNeedsForce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		later := time.Now().Add(time.Hour)
		plain, forced := api.ChangeRequest{Address: password}, api.ChangeRequest{Address: password, Force: true}

		require.NoError(t, c.trySchedule(password, "sale", later))
		require.NoError(t, c.tryDraft(password, "sale"))
		require.NoError(t, errorOf(c.Unschedule(c.ctx, plain)), "the draft has the same content")

		require.NoError(t, c.trySchedule(password, "other sale", later))
		requireCode(t, errs.Conflict, errorOf(c.Unschedule(c.ctx, plain)), "already has a draft")
		requireCode(t, errs.Conflict, errorOf(c.Delete(c.ctx, plain)), "has scheduled for")
		require.NoError(t, errorOf(c.Unschedule(c.ctx, forced)))
		require.Equal(t, "sale", string(c.item(password, "draft").Bytes))
		require.NoError(t, errorOf(c.Delete(c.ctx, plain)), "the user's own draft")

		require.NoError(t, c.trySchedule(password, "sale", later))
		require.NoError(t, errorOf(c.Delete(c.ctx, forced)))
	})
}

func TestAStaleScheduledReleaseWaits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		companion := api.Address{Area: "default", Group: "mysql", Key: "user"}
		unrelated := api.Address{Area: "default", Group: "shop", Key: "flag"}
		at := time.Now().Add(time.Second)

		var drafts []api.DraftOf
		for _, a := range []api.Address{password, companion} {
			c.publish(a, "old")
			require.NoError(t, c.tryDraft(a, "new"))
			drafts = append(drafts, api.DraftOf{Address: a, Revision: c.item(a, "").Revision})
		}
		require.NoError(t, errorOf(c.PublishDrafts(c.ctx, api.PublishDraftsRequest{Items: drafts, At: &at})))
		require.NoError(t, c.trySchedule(unrelated, "new", at))
		c.publish(password, "hotfix")

		time.Sleep(10 * time.Second)
		require.Equal(t, "hotfix", c.value(password))
		require.Equal(t, "old", c.value(companion), "it was scheduled together with the stale release")
		require.Equal(t, "new", c.value(unrelated))
		notices := c.scheduleNotices()
		require.Len(t, notices, 2)
		require.Contains(t, notices[0], "default/mysql/password waits, because it would undo release 2")
		require.Contains(t, notices[1], "default/mysql/user waits for one that was scheduled with it")

		merged := api.PublishRequest{Address: password, Bytes: []byte("both"), At: new(time.Now().Add(time.Second)), Force: true}
		require.NoError(t, errorOf(c.Publish(c.ctx, merged)))
		wait.For(t, "both releases", func() bool { return c.value(password) == "both" && c.value(companion) == "new" })
		require.Empty(t, c.scheduleNotices())
	})
}
