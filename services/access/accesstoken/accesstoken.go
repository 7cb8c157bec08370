// Package accesstoken signs and verifies access tokens, which are JWTs (RFC 9068) that identify their bearer.
//
// Verification needs only the public keys, so applications can authenticate each other while no server is
// reachable. A token has one audience, so its recipient cannot reuse it elsewhere. The package defines
// the token format but stores no keys. Its types are safe for concurrent use.
package accesstoken

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"nekoq/services/errs"
)

// Here is the issuer of all tokens, and the audience of the tokens that NekoQ itself accepts.
const Here = "nekoq"

// Claims is the payload of an access token.
type Claims struct {
	jwt.RegisteredClaims
	Roles []string `json:"roles,omitempty"`
	// Revision and By let a server check that the login has not been revoked. See auth.Shown.
	Revision uint64 `json:"rev,omitempty"`
	By       string `json:"by,omitempty"`

	keyID string
}

// userPrefix starts the subject of a user whose name has no prefix of its own.
const userPrefix = "user/"

// SubjectOf returns the token subject for a user name, such as user/alice, service/orders or oidc/alice@example.com.
func SubjectOf(user string) string {
	if strings.Contains(user, "/") {
		return user
	}
	return userPrefix + user
}

// User returns the subject's user name on the server.
func (c *Claims) User() string { return strings.TrimPrefix(c.Subject, userPrefix) }

// KeyID returns the ID of the key that verified the token.
func (c *Claims) KeyID() string { return c.keyID }

// Expires returns the token's expiry time.
func (c *Claims) Expires() time.Time { return c.ExpiresAt.Time }

// New returns the claims of a new token for a user.
func New(user, audience string, now time.Time, ttl time.Duration) *Claims {
	return &Claims{RegisteredClaims: jwt.RegisteredClaims{
		Issuer: Here, Subject: SubjectOf(user), Audience: jwt.ClaimStrings{audience}, ID: rand.Text(),
		IssuedAt: jwt.NewNumericDate(now), ExpiresAt: jwt.NewNumericDate(now.Add(ttl)),
	}}
}

// Sign returns the signed token. id identifies key in the token's header.
func (c *Claims) Sign(id string, key ed25519.PrivateKey) (string, error) {
	t := jwt.NewWithClaims(jwt.SigningMethodEdDSA, c)
	t.Header["kid"], t.Header["typ"] = id, "at+jwt"
	return t.SignedString(key)
}

// IsOne reports whether text looks like a JWT rather than another credential. It verifies nothing.
func IsOne(text string) bool { return strings.HasPrefix(text, "eyJ") && strings.Count(text, ".") == 2 }

// KeySet is an immutable set of public keys, indexed by ID.
type KeySet struct{ keys map[string]ed25519.PublicKey }

// NewKeySet returns a set of Ed25519 public keys. It skips keys that are not 32 bytes long.
func NewKeySet(public map[string][]byte) *KeySet {
	s := &KeySet{keys: map[string]ed25519.PublicKey{}}
	for id, key := range public {
		if len(key) == ed25519.PublicKeySize {
			s.keys[id] = key
		}
	}
	return s
}

// Key is a public key in JWK format (RFC 8037).
type Key struct {
	Kind      string `json:"kty" doc:"Key type; always OKP."`
	Curve     string `json:"crv" doc:"Curve; always Ed25519."`
	Use       string `json:"use" doc:"Intended use; always sig."`
	Algorithm string `json:"alg" doc:"Signature algorithm; always EdDSA."`
	ID        string `json:"kid" doc:"Key ID, as it appears in the header of tokens signed with this key."`
	X         string `json:"x" doc:"Public key, base64url-encoded."`
}

// List returns the keys, sorted by ID.
func (s *KeySet) List() []Key {
	out := make([]Key, 0, len(s.keys))
	for _, id := range slices.Sorted(maps.Keys(s.keys)) {
		out = append(out, Key{
			Kind:      "OKP",
			Curve:     "Ed25519",
			Use:       "sig",
			Algorithm: "EdDSA",
			ID:        id,
			X:         base64.RawURLEncoding.EncodeToString(s.keys[id]),
		})
	}
	return out
}

// FromList is the inverse of KeySet.List. It skips keys that are not Ed25519.
func FromList(list []Key) *KeySet {
	public := map[string][]byte{}
	for _, k := range list {
		if key, err := base64.RawURLEncoding.DecodeString(k.X); err == nil && k.Curve == "Ed25519" {
			public[k.ID] = key
		}
	}
	return NewKeySet(public)
}

// Parse parses a JWKS document.
func Parse(document []byte) (*KeySet, error) {
	var d struct {
		Keys []Key `json:"keys"`
	}
	if err := json.Unmarshal(document, &d); err != nil {
		return nil, errs.New(errs.InvalidArgument, "the keys are not a valid JWKS document: %v", err).Wrap(err)
	}
	return FromList(d.Keys), nil
}

// Has reports whether the set contains a key with the given ID.
func (s *KeySet) Has(id string) bool { return s.keys[id] != nil }

// KeyID returns the key ID from a token's header, without verifying the token.
func KeyID(token string) string {
	t, _, err := jwt.NewParser().ParseUnverified(token, &Claims{})
	if err != nil {
		return ""
	}
	id, _ := t.Header["kid"].(string)
	return id
}

// Verify checks a token's signature, issuer, audience and validity period, which takes about 0.3 ms.
// Errors have the code unauthenticated.
func (s *KeySet) Verify(token, audience string, now time.Time) (*Claims, error) {
	c := &Claims{}
	_, err := jwt.ParseWithClaims(token, c, func(t *jwt.Token) (any, error) {
		id, _ := t.Header["kid"].(string)
		if key := s.keys[id]; key != nil {
			c.keyID = id
			return key, nil
		}
		return nil, errs.New(errs.Unauthenticated, "it was signed with an unknown key")
	},
		jwt.WithValidMethods([]string{"EdDSA"}), jwt.WithAudience(audience), jwt.WithIssuer(Here), jwt.WithExpirationRequired(),
		jwt.WithTimeFunc(func() time.Time { return now }),
	)
	if err == nil && c.Subject == "" {
		err = errs.New(errs.Unauthenticated, "it has no subject")
	}
	if err != nil {
		return nil, errs.New(errs.Unauthenticated, "the access token is not valid: %v", err).Wrap(err)
	}
	return c, nil
}

// Cache holds verified tokens by their SHA-256 until they expire, because checking a signature costs as
// much as fifteen reads.
type Cache struct {
	mu      sync.Mutex
	entries map[[sha256.Size]byte]cacheEntry
}

type cacheEntry struct {
	claims   *Claims
	audience string
}

const maxCacheEntries = 10_000

// NewCache returns an empty cache.
func NewCache() *Cache { return &Cache{entries: map[[sha256.Size]byte]cacheEntry{}} }

// Verify is KeySet.Verify with caching. The returned claims are shared and must not be modified.
func (c *Cache) Verify(keys *KeySet, token, audience string, now time.Time) (*Claims, error) {
	sum := sha256.Sum256([]byte(token))
	c.mu.Lock()
	v, ok := c.entries[sum]
	c.mu.Unlock()
	if ok && v.audience == audience && keys.Has(v.claims.keyID) && now.Before(v.claims.Expires()) {
		return v.claims, nil
	}

	claims, err := keys.Verify(token, audience, now)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.entries) >= maxCacheEntries {
		maps.DeleteFunc(c.entries, func(_ [sha256.Size]byte, v cacheEntry) bool { return !now.Before(v.claims.Expires()) })
	}
	if len(c.entries) >= maxCacheEntries {
		clear(c.entries)
	}
	c.entries[sum] = cacheEntry{claims, audience}
	return claims, nil
}
