package apps

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/table"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/seal"
	"nekoq/services/state"
)

func TestChangedConfigurationStartsARelease(t *testing.T) {
	f := newFixture(t, "a")
	f.publish("shop/v", "one", false)
	f.apply(version("${shop/v}"))
	f.publish("shop/other", "x", false)
	f.publish("shop/v", "two", false)
	f.settle()
	f.expect(api.AppRunning, "one two")
	require.Equal(t, "configuration changed: shop/v", f.app().Latest.Reason)
	require.Equal(t, map[string]uint64{"shop/v": 2}, f.app().Latest.Config)

	// A rollback has the old value, and stays. So does the rollback of a bad value.
	require.NoError(t, f.rollBack(0))
	f.expect(api.AppRunning, "one")
	f.publish("shop/v", "bad", false)
	f.settle()
	f.expect(api.AppRunning, "bad one")

	delete(f.config, "shop/v")
	f.settle()
	f.expect(api.AppRunning, "")
	require.Contains(t, f.alertCodes(), alertConfigBlocked)

	require.NoError(t, f.do(f.Stop))
	f.publish("shop/v", "ignored while stopped", false)
	f.publish("shop/v", "four", false)
	f.settle()
	f.expect(api.AppStopped, "-")
	require.NoError(t, f.do(f.Restart))
	f.expect(api.AppRunning, "one four")
	require.Empty(t, f.alertCodes())
}

func TestAuthorMustBeAbleToReadSecrets(t *testing.T) {
	f := newFixture(t, "a")
	f.publish("shop/password", "hunter2", true)
	for _, resource := range []string{"config/shop/password", "secret/shop/password"} {
		f.forbidden = []string{resource}
		_, err := f.try(version("${shop/password}"))
		requireCode(t, errs.Forbidden, err)
	}

	f.forbidden = nil
	f.apply(version("${shop/password}"))
	f.apply(version("2"))
	f.expect(api.AppRunning, "hunter2 2")
	f.forbidden = []string{"secret/shop/password"}
	requireCode(t, errs.Forbidden, f.rollBack(0))

	list, err := f.Releases(t.Context(), new(shop))
	require.NoError(t, err)
	response, err := json.Marshal(list)
	require.NoError(t, err)
	require.NotContains(t, string(response), "hunter2")
	require.True(t, f.stores("${shop/password}"))
	require.False(t, f.stores("hunter2"))
}

func TestItemThatBecomesSecretNeedsAnAuthor(t *testing.T) {
	f := newFixture(t, "a")
	f.publish("shop/v", "public", false)
	f.apply(version("${shop/v}"))
	f.publish("shop/v", "secret", true)
	f.settle()
	f.expect(api.AppRunning, "public")
	require.Equal(t, []string{alertConfigBlocked}, f.alertCodes())

	require.True(t, f.apply(version("${shop/v}")))
	f.publish("shop/v", "rotated", true)
	f.settle()
	f.expect(api.AppRunning, "secret rotated")
	require.Empty(t, f.alertCodes())
}

func TestFilesFollowConfiguration(t *testing.T) {
	f := newFixture(t, "a")
	spec := version("1", func(s *api.AppSpec) { s.Files = map[string]string{"conf": "password=${shop/password}"} })
	content := func() string { return f.agents[0].tasks[0].Run.Files["conf"] }

	f.publish("shop/password", strings.Repeat("x", api.MaxFilesBytes), true)
	_, err := f.try(spec)
	requireCode(t, errs.TooLarge, err)

	f.publish("shop/password", "hunter2", true)
	f.forbidden = []string{"secret/shop/password"}
	_, err = f.try(spec)
	requireCode(t, errs.Forbidden, err)

	f.forbidden = nil
	f.apply(spec)
	f.publish("shop/password", "hunter3", true)
	f.settle()
	require.Equal(t, "password=hunter3", content())
	require.NoError(t, f.rollBack(0))
	require.Equal(t, "password=hunter2", content())
	require.False(t, f.stores("hunter"))
}

func TestReseal(t *testing.T) {
	f := newFixture(t)
	f.publish("shop/password", "hunter2", true)
	f.apply(version("${shop/password}"))
	f.apply(version("2"))
	newest := seal.NewKey()
	f.outside.Keys.Add(newest)

	var renewed []table.Release
	f.read(func(view *state.View) {
		require.NoError(t, f.Reseal(view, func(_ state.TableID, key, row []byte) bool {
			release, err := record.Decode[table.Release](row)
			require.NoError(t, err)
			require.Equal(t, table.ReleaseKey(shop.String(), 1), key)
			renewed = append(renewed, release)
			return true
		}))
	})
	require.Len(t, renewed, 1)

	f.outside.Keys = seal.NewKeyring(newest)
	env, _, err := f.render(shop.String(), &renewed[0], new(version("${shop/password}")))
	require.NoError(t, err)
	require.Equal(t, "hunter2", env["V"])
}
