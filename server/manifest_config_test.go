package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/virtual"
	config "nekoq/warehouse/config/api"
)

func (m manifests) isSecret(a config.Address) bool {
	m.t.Helper()
	return call(m.t, m.Client, &config.GetItem, &config.ItemRequest{Address: a}).Secret
}

func TestAManifestsReferencesAreJudgedByItsEndState(t *testing.T) {
	const (
		url  = "set: shop\nconfig:\n- {name: default/shop/url, content: 'mysql://${mysql/host}/shop'}\n"
		host = "- {name: default/mysql/host, content: db}\n"
		port = "- {name: default/mysql/port, content: '3306'}\n"
	)
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		for _, options := range []applyOptions{{DryRun: true}, {}} {
			m.rejects(url+port, options, "${mysql/host} unresolved in every area")
		}

		m.apply(url+host+port, applyOptions{})
		m.rejects(url+port, applyOptions{Prune: true}, "${mysql/host} unresolved in every area")

		call(t, m.Client, &config.DeleteItem, &config.ChangeRequest{Address: itemAt("mysql/host"), Force: true})
		require.Empty(t, m.apply(url+port, applyOptions{}), "an item that is broken already should still apply")

		m.apply(url+host+port, applyOptions{})
		require.Len(t, m.apply("set: shop\nconfig:\n"+port, applyOptions{Prune: true}), 2, "an item may go with its dependant")
	})
}

func TestAManifestsOverrideOfASecretIsSecret(t *testing.T) {
	const text = `
areas: [{name: asia}, {name: test}]
config:
- {name: asia/shop/password, content: second}
- {name: test/shop/password, content: none, secret: false}
- {name: default/shop/password, content: first, secret: true}`
	inAsia := config.Address{Area: "asia", Group: "shop", Key: "password"}
	inTest := config.Address{Area: "test", Group: "shop", Key: "password"}

	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		m.apply(text, applyOptions{})
		require.True(t, m.isSecret(inAsia))
		require.False(t, m.isSecret(inTest))
		require.Empty(t, m.apply(text, applyOptions{}))
		require.Empty(t, m.apply("config: [{name: test/shop/password, content: none}]", applyOptions{}), "a plain override should stay plain")

		other := newManifests(t)
		other.apply(m.export(), applyOptions{})
		require.False(t, other.isSecret(inTest), "an export should say that the override is plain")
	})
}
