package config_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config/api"
)

var (
	host     = api.Address{Area: "default", Group: "mysql", Key: "host"}
	asiaHost = api.Address{Area: "asia", Group: "mysql", Key: "host"}
	shopURL  = api.Address{Area: "default", Group: "shop", Key: "url"}
)

const misspeltURL = "mysql://${mysql/hots}/shop"

func TestAReferenceMustResolveInSomeArea(t *testing.T) {
	for name, change := range map[string]func(c *centre, force bool) error{
		"deletion": func(c *centre, force bool) error {
			return errorOf(c.Delete(c.ctx, api.ChangeRequest{Address: host, Force: force}))
		},
		"misspelt key": func(c *centre, force bool) error {
			return errorOf(c.Publish(c.ctx, api.PublishRequest{Address: shopURL, Bytes: []byte(misspeltURL), Force: force}))
		},
		"misspelt area": func(c *centre, force bool) error {
			return errorOf(c.Publish(c.ctx, api.PublishRequest{Address: shopURL, Bytes: []byte("${mysql/host@aisa}"), Force: force}))
		},
		"draft": func(c *centre, force bool) error {
			require.NoError(c.t, c.tryDraft(shopURL, misspeltURL))
			return errorOf(c.Publish(c.ctx, api.PublishRequest{Address: shopURL, Force: force}))
		},
		"canary": func(c *centre, force bool) error {
			canary := api.GrayRequest{Address: shopURL, Name: "few", Rule: &api.Rule{Percent: 1}, Bytes: []byte(misspeltURL), Force: force}
			return errorOf(c.Gray(c.ctx, canary))
		},
		"secret": func(c *centre, force bool) error {
			require.NoError(c.t, c.trySecret(shopURL, "${mysql/host}"))
			return errorOf(c.Delete(c.as("operator").ctx, api.ChangeRequest{Address: host, Force: force}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c := startCentre(t)
				c.publish(host, "db")
				c.publish(shopURL, "mysql://${mysql/host}/shop")

				err := change(c, false)
				requireCode(t, errs.InvalidArgument, err, "unresolved in every area")
				require.ErrorContains(t, err, "default/shop/url")
				require.NoError(t, change(c, true))
			})
		})
	}
}

func TestReferencesThatAreNotRejected(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		require.NoError(t, errorOf(c.areas.Create(c.ctx, &areasapi.CreateRequest{Name: "eu"})))
		c.publish(asiaHost, "db")

		const script = "mv $file ${file/.txt}"
		c.publish(shopURL, script)
		require.Equal(t, script, c.value(shopURL))
		c.publish(api.Address{Area: "default", Group: "file", Key: "a"}, "the group exists from here on")
		c.publish(shopURL, script+" # edited")

		c.publish(shopURL, "${mysql/host} resolves in a descendant, and $${mysql/hots} is literal")
		err := c.try(api.Address{Area: "eu", Group: "shop", Key: "url"}, "${mysql/host}")
		requireCode(t, errs.InvalidArgument, err, "unresolved in every area")

		c.publishUnchecked(shopURL, misspeltURL)
		c.publish(shopURL, misspeltURL+"?edited")
		c.publish(api.Address{Area: "eu", Group: "shop", Key: "url"}, misspeltURL+"?copied")
	})
}

func TestAnImportListsBrokenReferences(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publishUnchecked(host, misspeltURL)

		outcome, err := c.Import(c.ctx, api.ImportRequest{Archive: c.archive(func(*api.Archived) {}), Group: "copy"})
		require.NoError(t, err)
		require.Len(t, outcome.Problems, 1)
		require.Contains(t, outcome.Problems[0], "${mysql/hots} unresolved in every area")
	})
}

func TestAScheduledReleaseWaitsForItsReference(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		at := time.Now().Add(time.Second)
		c.publish(host, "db")
		c.publish(shopURL, "old")
		requireCode(t, errs.InvalidArgument, c.trySchedule(shopURL, misspeltURL, at), "unresolved in every area")
		require.NoError(t, c.trySchedule(shopURL, "${mysql/host}", at))
		c.delete(host)

		time.Sleep(10 * time.Second)
		require.Equal(t, "old", c.value(shopURL))
		require.Len(t, c.scheduleNotices(), 1)
	})
}
