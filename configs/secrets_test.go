package configs

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestOnlyANewSecretThatIsAVariableIsRejected(t *testing.T) {
	loaded, err := Load(Source{Set: []string{"cluster.join_token=${JOIN_TOKEN}"}})
	require.NoError(t, err, "a node that has run with it must start again")
	assert.Contains(t, loaded.Misconfigured(), describeUnexpanded("cluster.join_token"))
	assert.NoError(t, loaded.CheckSecrets(&loaded.Config))

	assert.ErrorContains(t, loaded.CheckSecrets(nil), "NEKOQ_CLUSTER__JOIN_TOKEN")
	assert.ErrorContains(t, loaded.CheckSecrets(new(Default())), "cluster.join_token: the secret is a variable")
}
