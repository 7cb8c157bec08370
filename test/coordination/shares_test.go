package coordination

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/auth"
	"nekoq/services/console"
	"nekoq/services/testkit/virtual"
	"nekoq/warehouse"
	keysapi "nekoq/warehouse/api"
	"nekoq/warehouse/areas"
	areasapi "nekoq/warehouse/areas/api"
	"nekoq/warehouse/config"
	configapi "nekoq/warehouse/config/api"
)

// noticeTexts returns the texts of the rules' notices, one on each line.
func noticeTexts(ctx context.Context, rules []console.Rule) (texts string) {
	for _, rule := range rules {
		for _, n := range rule.Judge(ctx) {
			texts += n.Text + "\n"
		}
	}
	return texts
}

func TestWatchLimitsLeaveRoomForSmallUsers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const limit = 16
		app := startSwitch(t, func(c *configs.Config) {
			c.Warehouse.MaxWatchers = limit
			c.Areas.MaxWatchers = limit
			c.Config.MaxListeners = limit
		}).App()
		keys := server.Find[*warehouse.Service](app)
		tree := server.Find[*areas.Service](app)
		conf := server.Find[*config.Service](app)
		shop := auth.NewContext(t.Context(), auth.Principal{Name: "shop"})
		pay := auth.NewContext(t.Context(), auth.Principal{Name: "pay"})

		type watch interface{ Close() }
		for setting, c := range map[string]struct {
			rules []console.Rule
			open  func(context.Context) (watch, error)
		}{
			"warehouse.max_watchers": {keys.Rules(), func(ctx context.Context) (watch, error) {
				return keys.Watch(ctx, &keysapi.WatchRequest{Now: true})
			}},
			"areas.max_watchers": {tree.Rules(), func(ctx context.Context) (watch, error) {
				return tree.Watch(ctx, &areasapi.WatchRequest{})
			}},
			"config.max_listeners": {conf.Rules(), func(ctx context.Context) (watch, error) {
				return conf.Listen(ctx, configapi.EffectiveRequest{Group: "app"})
			}},
		} {
			var open []watch
			for range limit {
				w, err := c.open(shop)
				require.NoError(t, err)
				open = append(open, w)
			}
			_, err := c.open(shop)
			require.ErrorContains(t, err, "user shop has 16 of 16 ("+setting+")")

			small, err := c.open(pay)
			require.NoError(t, err)
			require.Contains(t, noticeTexts(shop, c.rules), "("+setting+"): user shop has 16, user pay has 1")

			for _, w := range append(open, small) {
				w.Close()
			}
			require.Empty(t, noticeTexts(shop, c.rules))
		}
	})
}

func TestStoredLimitsLeaveRoomForSmallAreas(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		sw := startSwitch(t, func(c *configs.Config) {
			c.Areas.MaxAreas = 32
			c.Config.MaxItems = 32
		})
		ctx := t.Context()
		tree := server.Find[*areas.Service](sw.App())
		conf := server.Find[*config.Service](sw.App())
		create := func(name, parent string) error {
			_, err := tree.Create(ctx, &areasapi.CreateRequest{Name: name, Parent: parent})
			return err
		}
		publish := func(path, content string) error {
			_, err := conf.Publish(ctx, configapi.PublishRequest{Address: at(path), Bytes: []byte(content)})
			return err
		}

		require.NoError(t, create("shop", ""))
		require.NoError(t, create("pay", ""))
		for i := range 29 {
			require.NoError(t, create(fmt.Sprint("shop", i), "shop"))
		}
		require.ErrorContains(t, create("deeper", "shop0"), "area shop has 29 of 32 (areas.max_areas)")
		require.NoError(t, create("pay0", "pay"))
		require.Contains(t, noticeTexts(ctx, tree.Rules()), "area shop has 29, area default has 2, area pay has 1")

		for i := range 32 {
			require.NoError(t, publish(fmt.Sprintf("shop%d/app/k%d", i%2, i), "1"))
		}
		require.ErrorContains(t, publish("shop2/app/k", "1"), "area shop has 32 of 32 (config.max_items)")
		require.NoError(t, publish("pay/app/k", "1"))
		require.NoError(t, publish("shop0/app/k0", "2"), "an update adds no item")

		_, err := conf.Delete(ctx, configapi.ChangeRequest{Address: at("shop0/app/k0")})
		require.NoError(t, err)
		require.Contains(t, noticeTexts(ctx, conf.Rules()), "area shop has 31, area pay has 1")
	})
}

func TestStoreWarningNamesTheLargestPrefixes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx := t.Context()
		keys := server.Find[*warehouse.Service](startSwitch(t).App())
		require.NoError(t, keys.SetStoreLimit(ctx, 1<<20))
		for _, prefix := range []string{"", "pay/", "shop/"} {
			require.NoError(t, keys.SetQuota(ctx, keysapi.Quota{Prefix: prefix, MaxKeys: 100}))
		}

		for _, key := range []string{"pay/a", "shop/a", "shop/a", "shop/a"} {
			_, err := keys.Put(ctx, &keysapi.PutOp{Key: []byte(key), Value: make([]byte, 220<<10)})
			require.NoError(t, err)
		}
		require.Regexp(t, `size limit. With history, prefix "shop/" has 660\S* ?KiB, prefix "pay/" has 220\S* ?KiB\n`, noticeTexts(ctx, keys.Rules()))

		quotas, err := keys.Quotas(ctx, false /* stale */)
		require.NoError(t, err)
		require.InDelta(t, 440<<10, quotas[2].HistoryBytes, 1<<10)
	})
}
