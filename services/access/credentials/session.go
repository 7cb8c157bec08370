package credentials

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"strings"
	"time"
)

// Session is the content of a signed session token. Any node can verify the token without storing it. It
// becomes invalid when the user is deleted or recreated, the password changes, or authentication is
// disabled and enabled again.
type Session struct {
	User     string
	Revision uint64 // auth revision at the time of the login
	Until    time.Time
	By       string // the login's source, up to 255 bytes; see auth.Shown
}

// Use is the purpose of a signed value. The signature covers it, so a value cannot be reused for another purpose.
type Use string

// The purposes of signed values.
const (
	ForDoors   Use = "session" // a session token, valid on all listeners
	ForRefresh Use = "refresh" // a refresh token, which obtains access tokens
	ForOIDC    Use = "oidc"    // the state of an OpenID Connect login in progress
)

// Seal encodes the session and signs it with the secret that all nodes share. The layout is the revision
// (8 bytes), the expiry (8), the length of By (1), By and User.
func (s *Session) Seal(secret []byte, use Use) string {
	b := binary.BigEndian.AppendUint64(nil, s.Revision)
	b = binary.BigEndian.AppendUint64(b, uint64(s.Until.UnixMilli()))
	b = append(append(b, byte(len(s.By))), s.By...)
	return SealBytes(secret, use, append(b, s.User...))
}

// SessionKeyID identifies a key that signs sessions, without revealing it. It is never 0.
func SessionKeyID(secret []byte) uint64 {
	sum := sha256.Sum256(secret)
	return binary.BigEndian.Uint64(sum[:]) | 1
}

// SealBytes signs b with HMAC-SHA256. The result is tamper-proof but not encrypted.
func SealBytes(secret []byte, use Use, b []byte) string {
	return base64.RawURLEncoding.EncodeToString(append(sign(secret, use, b), b...))
}

// OpenBytes verifies the output of SealBytes and returns its content. It returns false unless secret
// signed the value for this use.
func OpenBytes(secret []byte, use Use, signed string) ([]byte, bool) {
	b, err := base64.RawURLEncoding.DecodeString(signed)
	if err != nil || len(secret) == 0 || len(b) < sha256.Size || !hmac.Equal(b[:sha256.Size], sign(secret, use, b[sha256.Size:])) {
		return nil, false
	}
	return b[sha256.Size:], true
}

func sign(secret []byte, use Use, b []byte) []byte {
	m := hmac.New(sha256.New, secret)
	m.Write([]byte(use))
	m.Write([]byte{0})
	m.Write(b)
	return m.Sum(nil)
}

// Open verifies and decodes the output of Session.Seal. It returns false if secret did not sign it for
// this use, or if it has expired.
func Open(secret []byte, use Use, signed string, now time.Time) (Session, bool) {
	b, ok := OpenBytes(secret, use, signed)
	if !ok || len(b) < 17 || len(b) < 17+int(b[16]) {
		return Session{}, false
	}
	userOffset := 17 + int(b[16])
	s := Session{
		User: string(b[userOffset:]), Revision: binary.BigEndian.Uint64(b), Until: time.UnixMilli(int64(binary.BigEndian.Uint64(b[8:]))),
		By: string(b[17:userOffset]),
	}
	return s, s.User != "" && now.Before(s.Until)
}

// The kinds of login source in auth.Shown.By: a session, a service account key, an API token or a certificate.
const (
	BySession = "session"
	ByKey     = "key"
	ByToken   = "token"
	// ByUser marks a client certificate. The ID is the auth revision that created the certificate's user.
	ByUser = "user"
)

// SplitBy splits a login source into its kind and ID.
func SplitBy(by string) (kind, id string) {
	kind, id, _ = strings.Cut(by, "/")
	return kind, id
}

// These prefixes make credentials recognizable to people and to secret scanners.
const (
	TokenPrefix = "nqt_" // API tokens
	KeyPrefix   = "nqs_" // service account keys
)

// newID returns an ID with 60 random bits.
func newID() string { return strings.ToLower(rand.Text()[:12]) }

// NewToken generates an API token. text is returned to the user once; only the ID and the hash of the
// secret are stored.
func NewToken() (text, id string, hash []byte) {
	id, secret := newID(), rand.Text() // 128 bits
	return TokenPrefix + id + "_" + secret, id, HashSecret(secret)
}

// NewAccountKey generates the ID and secret of a service account key.
func NewAccountKey() (id, secret string) { return KeyPrefix + newID(), rand.Text() }

// NewSessionID generates the random part of a session ID.
func NewSessionID() string { return newID() }

// HashSecret hashes a token's secret. The secret is random, so a fast hash suffices.
func HashSecret(secret string) []byte {
	sum := sha256.Sum256([]byte(secret))
	return sum[:]
}

// SplitToken splits an API token into its ID and secret. ok is false if text has another format.
func SplitToken(text string) (id, secret string, ok bool) {
	rest, ok := strings.CutPrefix(text, TokenPrefix)
	if !ok {
		return "", "", false
	}
	return strings.Cut(rest, "_")
}

// IsSecret reports, in constant time, whether secret matches hash.
func IsSecret(hash []byte, secret string) bool {
	return subtle.ConstantTimeCompare(hash, HashSecret(secret)) == 1
}
