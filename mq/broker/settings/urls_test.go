package settings

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExternalURLsHideTheirSecrets(t *testing.T) {
	for _, urls := range []string{
		"nats://ann:s3cret@host", "nats://s3cret@host", "nats://host, tls://s3cret@other",
		"nats://ann:s3cret@host:port", "ann:s3cret@host", "nats://ann:s3cret,s3cret@host", "nats://s3cret/s3cret@host",
	} {
		require.NotContains(t, WithoutPasswords(urls), "s3cret")
		require.Contains(t, WithoutPasswords(urls), "host")
	}
}
