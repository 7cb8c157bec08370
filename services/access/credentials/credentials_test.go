package credentials

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"nekoq/services/errs"
)

func TestPasswords(t *testing.T) {
	p := NewPasswords(4)
	hash, err := p.Hash(t.Context(), "sesame")
	require.NoError(t, err)
	old, err := bcrypt.GenerateFromPassword([]byte("sesame"), bcrypt.MinCost)
	require.NoError(t, err)

	for _, c := range []struct {
		hash      []byte
		password  string
		ok, renew bool
	}{
		{hash, "sesame", true, false},
		{hash, "Sesame", false, false},
		{hash, "", false, false},
		{old, "sesame", true, true}, // as an etcd client has made it
		{old, "open", false, false},
		{nil, "sesame", false, false},
		{[]byte("$argon2id$v=19$m=4294967295,t=2,p=1$AAAA$AAAA"), "x", false, false},
		{[]byte("$argon2id$v=19$m=19456,t=2,p=1$AAAA$"), "", false, false},
		{[]byte("plain"), "plain", false, false},
	} {
		ok, renew, err := p.Verify(t.Context(), c.hash, c.password)
		require.NoError(t, err)
		require.Equal(t, [2]bool{c.ok, c.renew}, [2]bool{ok, renew}, "%s with %q", c.hash, c.password)
	}
	_, err = p.Hash(t.Context(), "")
	require.Error(t, err)
}

func TestSessions(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	s := Session{User: "alice", Revision: 7, Until: now.Add(time.Hour), By: "session/1"}
	secret := []byte("secret")
	sealed := s.Seal(secret, ForDoors)
	got, ok := Open(secret, ForDoors, sealed, now)
	require.True(t, ok)
	require.Equal(t, s, got)

	for name, refused := range map[string]func() (Session, bool){
		"ended":             func() (Session, bool) { return Open(secret, ForDoors, sealed, now.Add(time.Hour)) },
		"for another use":   func() (Session, bool) { return Open(secret, ForRefresh, sealed, now) },
		"another secret":    func() (Session, bool) { return Open([]byte("other"), ForDoors, sealed, now) },
		"no secret":         func() (Session, bool) { return Open(nil, ForDoors, s.Seal(nil, ForDoors), now) },
		"changed":           func() (Session, bool) { return Open(secret, ForDoors, "AA"+sealed[2:], now) },
		"garbage":           func() (Session, bool) { return Open(secret, ForDoors, "garbage", now) },
		"something shorter": func() (Session, bool) { return Open(secret, ForDoors, SealBytes(secret, ForDoors, []byte("x")), now) },
	} {
		_, ok := refused()
		require.False(t, ok, name)
	}
}

func TestTokens(t *testing.T) {
	text, id, hash := NewToken()
	require.True(t, strings.HasPrefix(text, TokenPrefix+id+"_"))
	gotID, secret, ok := SplitToken(text)
	require.True(t, ok)
	require.Equal(t, id, gotID)
	require.True(t, IsSecret(hash, secret))
	require.False(t, IsSecret(hash, secret[1:]))
	_, _, ok = SplitToken("nqt_abc")
	require.False(t, ok)
}

// A proof does not reveal the secret and cannot be replayed.
func TestProofs(t *testing.T) {
	now, window := time.Unix(1_800_000_000, 0), 10*time.Minute
	p := NewProof("nqs_a", "secret", "", now)
	require.Equal(t, "9478754845de", p.Sum[:12], "as openssl dgst -sha256 -hmac makes it")
	require.True(t, p.IsOf("secret"))
	require.False(t, p.IsOf("other"))
	for _, away := range []time.Duration{-window, 0, window} {
		require.NoError(t, p.CheckTime(window, now.Add(away)))
	}
	for _, away := range []time.Duration{-window - time.Second, window + time.Second} {
		require.Equal(t, errs.Unauthenticated, errs.CodeOf(p.CheckTime(window, now.Add(away))))
	}

	var used Proofs
	require.NoError(t, used.Use(&p, window, now))
	require.Equal(t, errs.Unauthenticated, errs.CodeOf(used.Use(&p, window, now.Add(window))))
	other := NewProof("nqs_a", "secret", "2", now)
	require.NoError(t, used.Use(&other, window, now))
}

func TestFullReplayCacheHasRoomForAnotherKey(t *testing.T) {
	var used Proofs
	now, window := time.Now(), time.Minute
	for i := range maxProofs {
		require.NoError(t, used.Use(&Proof{Key: "nqs_busy", Sum: fmt.Sprint(i)}, window, now))
	}

	err := used.Use(&Proof{Key: "nqs_busy"}, window, now)
	require.Equal(t, errs.TooManyRequests, errs.CodeOf(err))
	require.ErrorContains(t, err, "key nqs_busy has 100,000 of 100,000")
	require.NoError(t, used.Use(&Proof{Key: "nqs_other"}, window, now))
	require.Zero(t, used.Usage(now.Add(2*window)).Used)
}
