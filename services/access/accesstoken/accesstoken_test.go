package accesstoken

import (
	"crypto/ed25519"
	"encoding/json"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"

	"nekoq/services/errs"
)

// Nacos had a well-known signing key, with which anybody could make tokens.
func TestForgedTokensAreRejected(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	_, foreign, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	keys := NewKeySet(map[string][]byte{"k1": public})

	claims := New("service/orders", "billing", now, time.Hour)
	claims.Roles = []string{"shop"}
	good, err := claims.Sign("k1", private)
	require.NoError(t, err)
	got, err := keys.Verify(good, "billing", now)
	require.NoError(t, err)
	require.Equal(t, "service/orders", got.User())
	require.Equal(t, []string{"shop"}, got.Roles)

	sign := func(method jwt.SigningMethod, kid string, key any, change func(c *Claims)) string {
		c := New("alice", "billing", now, time.Hour)
		if change != nil {
			change(c)
		}
		token := jwt.NewWithClaims(method, c)
		token.Header["kid"] = kid
		text, err := token.SignedString(key)
		require.NoError(t, err)
		return text
	}
	for name, forged := range map[string]string{
		"alg none":                  sign(jwt.SigningMethodNone, "k1", jwt.UnsafeAllowNoneSignatureType, nil),
		"HS256 over the public key": sign(jwt.SigningMethodHS256, "k1", []byte(public), nil),
		"another cluster's key":     sign(jwt.SigningMethodEdDSA, "k1", foreign, nil),
		"an unknown key":            sign(jwt.SigningMethodEdDSA, "k2", private, nil),
		"for somebody else":         sign(jwt.SigningMethodEdDSA, "k1", private, func(c *Claims) { c.Audience = jwt.ClaimStrings{"shop"} }),
		"from somebody else":        sign(jwt.SigningMethodEdDSA, "k1", private, func(c *Claims) { c.Issuer = "elsewhere" }),
		"without an end":            sign(jwt.SigningMethodEdDSA, "k1", private, func(c *Claims) { c.ExpiresAt = nil }),
		"ended":                     sign(jwt.SigningMethodEdDSA, "k1", private, func(c *Claims) { c.ExpiresAt = jwt.NewNumericDate(now) }),
		"of nobody":                 sign(jwt.SigningMethodEdDSA, "k1", private, func(c *Claims) { c.Subject = "" }),
		"changed":                   good[:len(good)-12] + "AAAAAAAAAAAA",
		"no token":                  "eyJ.a.b",
	} {
		_, err := keys.Verify(forged, "billing", now)
		require.True(t, errs.Has(err, errs.Unauthenticated), "%s: %v", name, err)
	}
}

// Keys survive a JWKS round trip, and a verified token is cached only while it is valid.
func TestKeySetsAndCache(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	document, err := json.Marshal(map[string]any{"keys": NewKeySet(map[string][]byte{"k1": public}).List()})
	require.NoError(t, err)
	keys, err := Parse(document)
	require.NoError(t, err)
	token, err := New("alice", Here, now, time.Hour).Sign("k1", private)
	require.NoError(t, err)
	require.True(t, IsOne(token))

	c := NewCache()
	first, err := c.Verify(keys, token, Here, now)
	require.NoError(t, err)
	again, err := c.Verify(keys, token, Here, now.Add(time.Minute))
	require.NoError(t, err)
	require.Same(t, first, again)
	for name, refused := range map[string]error{
		"ended":         second(c.Verify(keys, token, Here, now.Add(time.Hour))),
		"another":       second(c.Verify(keys, token, "shop", now)),
		"without a key": second(c.Verify(NewKeySet(nil), token, Here, now)),
	} {
		require.Error(t, refused, name)
	}
}

func second[A any](_ A, err error) error { return err }

func BenchmarkVerify(b *testing.B) {
	now := time.Now()
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(b, err)
	keys := NewKeySet(map[string][]byte{"k1": public})
	token, err := New("alice", Here, now, time.Hour).Sign("k1", private)
	require.NoError(b, err)
	cache := NewCache()
	for name, verify := range map[string]func() (*Claims, error){
		"signature": func() (*Claims, error) { return keys.Verify(token, Here, now) },
		"cached":    func() (*Claims, error) { return cache.Verify(keys, token, Here, now) },
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := verify(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
