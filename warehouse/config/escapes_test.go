package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
	"nekoq/warehouse/config/importer"
)

func TestAReferenceInDoubleQuotesIsEscaped(t *testing.T) {
	const awkward = `a\n"b #c`
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, awkward)

		for key, content := range map[string]string{
			"db.json":     quotedPassword,
			"filter.json": escapedPassword,
			"db.yaml":     `password: "${mysql/password}"`,
			"single.yaml": `password: '${mysql/password}'`,
			"db.toml":     `password = "${mysql/password}"`,
		} {
			a := api.Address{Area: "default", Group: "shop", Key: key}
			c.publish(a, content)
			parsed, err := format.Parse(format.TypeOf(key), []byte(c.value(a)))
			require.NoError(t, err, key)
			require.Equal(t, map[string]any{"password": awkward}, parsed, key)
		}

		c.publish(shopURL, `"${mysql/password}"`)
		require.Equal(t, `"`+awkward+`"`, c.value(shopURL), "quotes mean nothing in text")
	})
}

func TestAStoredReleaseIsNotEscaped(t *testing.T) {
	const asBefore = `{"password": "by\"hand"}`
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, `by\"hand`)
		c.publishUnescaped(database, quotedPassword)
		require.Equal(t, asBefore, c.value(database))

		c.publish(database, quotedPassword)
		require.EqualValues(t, 1, c.item(database, "").Release.Number, "the same content is no new release")
		require.NoError(t, errorOf(c.Clone(c.ctx, api.CloneRequest{FromArea: "default", FromGroup: "shop", ToArea: "asia"})))
		require.Equal(t, asBefore, c.value(asiaDatabase))

		c.publish(database, quotedPassword+"\n")
		require.Equal(t, `{"password": "by\\\"hand"}`+"\n", c.value(database))
	})
}

func TestAnImportResolvesAsItsSource(t *testing.T) {
	const unescaped, escaped = `{"password": "a\\b"}`, `{"password": "a\\\\b"}`
	older := api.Address{Area: "default", Group: "mysql", Key: "older.json"}
	newer := api.Address{Area: "default", Group: "mysql", Key: "newer.json"}

	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		c.publish(password, `a\\b`)
		c.publishUnescaped(older, quotedPassword)
		c.publish(newer, quotedPassword)
		require.NoError(t, c.tryDraft(older, quotedPassword+" "))
		require.NoError(t, c.tryCanary(older, "beta", quotedPassword))

		exported := c.archive(asExported, api.WithDrafts, api.WithGray, api.WithHistory)
		require.NoError(t, errorOf(c.Import(c.ctx, api.ImportRequest{Archive: exported, Group: "copy"})))
		olderCopy := api.Address{Area: "default", Group: "copy", Key: older.Key}
		require.Equal(t, unescaped, c.value(olderCopy))
		require.Equal(t, escaped, c.value(api.Address{Area: "default", Group: "copy", Key: newer.Key}))
		require.True(t, c.item(olderCopy, "").Draft.Escapes, "the draft")
		require.False(t, c.item(olderCopy, "").Gray[0].Escapes, "the canary release")

		plain, err := importer.Zip([]api.File{{Name: "default/shop/db.json", Bytes: []byte(quotedPassword)}})
		require.NoError(t, err)
		require.NoError(t, errorOf(c.Import(c.ctx, api.ImportRequest{Archive: plain})))
		require.Equal(t, escaped, c.value(database), "a file without a manifest is new")

		edited := c.archive(func(m *api.Archived) {
			if m.Address == older {
				m.Bytes = append(m.Bytes, '\n')
			}
		})
		c.overwrite(api.ImportRequest{Archive: edited})
		require.Equal(t, escaped+"\n", c.value(older), "an edited file is new")
	})
}

func TestYAMLCutsNoValue(t *testing.T) {
	const unquoted, withComment = "password: ${mysql/password}\n", "pass #word"
	settings := api.Address{Area: "default", Group: "shop", Key: "db.yaml"}
	virtual.Test(t, func(t *testing.T) {
		c := startCentre(t)
		requireCut := func(err error) {
			t.Helper()
			requireCode(t, errs.InvalidArgument, err, "YAML cuts the value of ${mysql/password} in default/shop/db.yaml")
			require.NotContains(t, err.Error(), "#word")
		}

		require.NoError(t, c.trySecret(password, withComment))
		requireCut(c.try(settings, unquoted))

		c.publish(password, "first")
		c.publish(settings, unquoted)
		requireCut(c.try(password, withComment))
		requireCut(c.try(asiaPassword, withComment))
		requireCut(c.tryCanary(password, "beta", withComment))

		require.NoError(t, errorOf(c.Publish(c.ctx, api.PublishRequest{Address: password, Bytes: []byte(withComment), Force: true})))
		c.publish(settings, unquoted+"edited: although it was cut already")
		requireCut(c.try(password, "another #word"))
	})
}
