package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/warehouse/config/api"
	"nekoq/warehouse/config/format"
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
