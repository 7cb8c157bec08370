package access

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/storedtoken"
	"nekoq/services/access/api"
	"nekoq/services/access/credentials"
	"nekoq/services/console"
	"nekoq/services/operation"
)

func asStored(t *api.NewToken) storedtoken.Token {
	id, secret, _ := credentials.SplitToken(t.Text)
	return storedtoken.Token{Place: "the vault", ID: id, Hash: credentials.HashSecret(secret), NeedsRoot: true, Remedy: "Replace it"}
}

func TestStoredTokensNeedAttentionBeforeTheyAreUsed(t *testing.T) {
	f := newRevokeFixture(t)
	root := f.request("root", "")
	create := func(req api.CreateTokenRequest) storedtoken.Token { return asStored(f.token(root, req)) }
	const day = 24 * time.Hour

	revoked := create(api.CreateTokenRequest{})
	f.revoke(root, revoked.ID, false)
	truncated := create(api.CreateTokenRequest{})
	truncated.Hash = credentials.HashSecret("another secret")
	forMetrics := create(api.CreateTokenRequest{Rules: []string{"allow read system/metrics"}})
	forMetrics.NeedsRoot = false
	month := create(api.CreateTokenRequest{TTL: operation.Duration(30 * day)})

	for name, c := range map[string]struct {
		token      storedtoken.Token
		later      time.Duration
		code, text string
	}{
		"lasting":      {token: create(api.CreateTokenRequest{})},
		"for metrics":  {token: forMetrics},
		"30 days left": {token: month},
		"13 days left": {month, 17 * day, "stored_token_ends", "expires at"},
		"expired":      {month, 31 * day, "stored_token_unusable", "has expired"},
		"revoked":      {revoked, 0, "stored_token_unusable", "was revoked"},
		"truncated":    {truncated, 0, "stored_token_unusable", "was revoked"},
		"missing":      {storedtoken.Token{Place: "the vault"}, 0, "stored_token_unusable", "is missing"},
		"another user": {create(api.CreateTokenRequest{User: "ann"}), 0, "stored_token_unusable", "lacks the permissions"},
		"restricted":   {create(api.CreateTokenRequest{Rules: []string{"allow read system/metrics"}}), 0, "stored_token_unusable", "lacks the permissions"},
	} {
		notices := judgeStoredToken(f.service.store.directory(), c.token, f.service.clock.Now().Add(c.later))
		if c.code == "" {
			require.Empty(t, notices, name)
			continue
		}
		require.Len(t, notices, 1, name)
		require.Equal(t, c.code, notices[0].Code, name)
		require.Contains(t, notices[0].Text, "The token in the vault "+c.text, name)
	}
}

func TestTheFileOfStoredTokens(t *testing.T) {
	s := newRevokeFixture(t).service
	path := filepath.Join(t.TempDir(), "stored-tokens.json")
	require.Empty(t, s.judgeStoredTokens(path))

	require.NoError(t, storedtoken.Write(path, []storedtoken.Token{{Place: "the vault", Remedy: "Replace it"}}))
	notices := s.judgeStoredTokens(path)
	require.Len(t, notices, 1)
	require.Equal(t, console.Bad, notices[0].Severity)
	require.Equal(t, "Replace it", notices[0].Remedy)

	for _, damaged := range []string{"", "[{", "{}"} {
		require.NoError(t, os.WriteFile(path, []byte(damaged), 0o600))
		notices = s.judgeStoredTokens(path)
		require.Len(t, notices, 1)
		require.Contains(t, notices[0].Text, "cannot be checked")
	}
}
