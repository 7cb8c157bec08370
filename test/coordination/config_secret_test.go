package coordination

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/auth/authtest"
	"nekoq/services/errs"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
	"nekoq/warehouse/config"
	"nekoq/warehouse/config/api"
)

// startWithSecret returns a service with the secret "pw" in an item. Callers may read it if readable is true.
func startWithSecret(t *testing.T, readable bool) (*config.Service, api.Address) {
	t.Helper()
	rules := authtest.DenyAll()
	refuse := rules.Answer
	rules.Answer = func(x authtest.Ask) error {
		if x.Resource.Kind == "secret" && !readable {
			return refuse(x)
		}
		return nil
	}

	a := nodes.New(t, nodes.Config(t), server.Deps{Log: t.Output(), Auth: rules}).Start().App
	s, item := server.Find[*config.Service](a), at("default/g/s.json")
	_, err := s.Publish(t.Context(), api.PublishRequest{Address: item, Bytes: []byte(`"pw"`), Secret: new(true)})
	require.NoError(t, err)
	return s, item
}

// Each guess here is correct, and no response may confirm it.
func TestSecretsCannotBeGuessed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, secret := startWithSecret(t, false)
		ctx, probe, guess := t.Context(), at("default/g/probe.json"), new(`{"pattern":"^p"}`)
		done := func(_ any, err error) { t.Helper(); require.NoError(t, err) }
		requireRejected := func(_ any, err error) { t.Helper(); require.True(t, errs.Has(err, errs.Forbidden), "%v", err) }

		// By a schema, and by publishing the same again.
		requireRejected(s.Settings(ctx, api.SettingsRequest{Address: secret, Schema: guess}))
		again, err := s.Publish(ctx, api.PublishRequest{Address: secret, Bytes: []byte(`"pw"`)})
		require.NoError(t, err)
		require.EqualValues(t, 2, again.Release.Number)

		// By a reference: this is JSON only if the secret is.
		_, err = s.Publish(ctx, api.PublishRequest{Address: probe, Bytes: []byte(`${g/s.json}`)})
		require.ErrorContains(t, err, "you may not read secret/default/g/s.json")
		done(s.Publish(ctx, api.PublishRequest{Address: probe, Type: api.YAML, Bytes: []byte(`${g/s.json}`)}))
		requireRejected(s.Settings(ctx, api.SettingsRequest{Address: probe, Schema: guess}))

		// By a schema that comes while the secret is a draft or an older release.
		done(s.Rollback(ctx, api.RollbackRequest{Address: secret, Number: 1}))
		done(s.Publish(ctx, api.PublishRequest{Address: secret, Bytes: []byte(`"p"`), Secret: new(false)}))
		done(s.Draft(ctx, api.WriteRequest{Address: secret, Bytes: []byte(`"pw"`), Secret: new(true)}))
		done(s.Settings(ctx, api.SettingsRequest{Address: secret, Schema: guess}))
		requireRejected(s.Validate(ctx, api.ValidateRequest{Area: "default", Group: "g", Key: secret.Key, Which: "1"}))
		requireRejected(s.Rollback(ctx, api.RollbackRequest{Address: secret, Number: 1}))
		requireRejected(s.Publish(ctx, api.PublishRequest{Address: secret}))
	})
}

func TestSecretsDoNotShowInVersions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, secret := startWithSecret(t, true)
		hashAfter := func(item api.Address, content string) string {
			_, err := s.Publish(t.Context(), api.PublishRequest{Address: item, Bytes: []byte(content)})
			require.NoError(t, err)
			e, err := s.Effective(t.Context(), api.EffectiveRequest{Area: "default", Group: "g", Key: "url"})
			require.NoError(t, err)
			return e.Values[0].Hash
		}

		guessed := hashAfter(at("default/g/url"), `"pw"`)
		referred := hashAfter(at("default/g/url"), `${g/s.json}`)
		require.NotEqual(t, guessed, referred)
		require.NotEqual(t, referred, hashAfter(secret, `"other"`))
	})
}

func TestRejectedCopyDoesNotQuoteASecret(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s, _ := startWithSecret(t, true)
		target := at("default/h/s.json")
		_, err := s.Publish(t.Context(), api.PublishRequest{Address: target, Bytes: []byte(`"x"`)})
		require.NoError(t, err)
		_, err = s.Settings(t.Context(), api.SettingsRequest{Address: target, Schema: new(`{"pattern":"^x"}`)})
		require.NoError(t, err)

		_, err = s.Clone(t.Context(), api.CloneRequest{FromArea: "default", FromGroup: "g", ToArea: "default", ToGroup: "h", IfExists: "overwrite"})
		require.ErrorContains(t, err, "details are withheld")
		require.NotContains(t, err.Error(), "pw")
	})
}
