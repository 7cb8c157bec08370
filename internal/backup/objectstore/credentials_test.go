package objectstore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestACredentialsFileWithoutKeysIsRejected(t *testing.T) {
	const valid = "[default]\naws_access_key_id = AKID\naws_secret_access_key = hidden\n"
	t.Setenv("AWS_PROFILE", "")
	file := filepath.Join(t.TempDir(), "credentials")
	s3, store := openStrictS3(t, someEndpoint+"&credentials_file="+file)

	for _, text := range []string{
		"",
		"[default]\n",
		strings.ReplaceAll(valid, "aws_", "AWS_"),
		strings.ReplaceAll(valid, "\n", "\r"),
		strings.ReplaceAll(valid, "default", "other"),
		strings.ReplaceAll(valid, "AKID", ""),
	} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		err := store.Delete(t.Context(), "x/a")
		require.ErrorContains(t, err, file, text)
		require.NotContains(t, err.Error(), "hidden")
	}
	s3.with(func() { require.Empty(t, s3.requests) })

	// A corrected file needs no restart.
	require.NoError(t, os.WriteFile(file, []byte(valid), 0o600))
	require.NoError(t, store.Delete(t.Context(), "x/a"))
	s3.with(func() { require.Contains(t, s3.requests[0].Header.Get("Authorization"), "AKID") })
}
