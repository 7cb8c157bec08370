package configs_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
)

func TestSettingsOfFormat3(t *testing.T) {
	l, err := configs.Load(configs.Source{
		Environ: []string{"NEKOQ_AUTH__ENABLED=false", "NEKOQ_CLUSTER__JOIN_TOKEN=sesame"},
		Set:     []string{"state.trim_bytes=1000000", "warehouse.etcd.bcrypt_cost=12", "insecure=true"},
	})
	require.NoError(t, err)
	assert.Equal(t, "sesame", l.Cluster.Peer.JoinToken)
	assert.Equal(t, 12, l.Etcd.BcryptCost)

	require.Len(t, l.Misconfigured(), 2)
	assert.Contains(t, l.Misconfigured()[0], "auth.enabled (env:NEKOQ_AUTH__ENABLED) is ignored")
	assert.Contains(t, l.Misconfigured()[1], "state.trim_bytes (--set) is ignored")
}

func TestAuthEnabledIsNotIgnored(t *testing.T) {
	_, err := configs.Load(configs.Source{Set: []string{"auth.enabled=true"}})
	require.ErrorContains(t, err, "nekoq auth enable")

	_, err = configs.Load(configs.Source{Environ: []string{"NEKOQ_AUTH__ENABLED=true"}, Set: []string{"auth.enabled=false"}})
	require.NoError(t, err, "the stronger layer applies")
}
