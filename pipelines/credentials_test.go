package pipelines

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/pipelines/api"
	"nekoq/services/seal"
)

func TestADeclaredURLNeedsNoClusterKey(t *testing.T) {
	s := &Service{deps: Deps{Keys: seal.NewKeyring()}}
	encode := func(url string) error {
		_, err := s.encodeSpec("p", &api.Spec{Sink: api.Sink{HTTP: &api.HTTPSink{URL: api.Credential{Value: url}}}}, nil)
		return err
	}

	require.NoError(t, encode("https://ping.example/abc#secret"))
	require.ErrorIs(t, encode("https://ping.example/abc?token=1#secret"), seal.ErrNoKey)
}
