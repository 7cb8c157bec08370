package notify

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
)

// Key is a signing key. It signs the concatenation of content, and returns one entry of the webhook-signature header.
type Key func(content iter.Seq[[]byte]) string

// ParseKey parses a Standard Webhooks secret: whsec_ followed by an HMAC key, or whsk_ followed by an
// Ed25519 private key, each in base64. Any other text is itself an HMAC key. Errors name the field and
// never quote the secret.
func ParseKey(field, secret string) (Key, error) {
	invalid := func(problem string) error {
		return errs.New(errs.InvalidArgument, "%s: %s", field, problem).With(errs.Detail{Field: field})
	}
	_, encoded, _ := strings.Cut(secret, "_")
	key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "=\r\n"))

	switch {
	case strings.HasPrefix(secret, "whsec_"):
		if err != nil || len(key) == 0 {
			return nil, invalid("whsec_ must be followed by a key in base64")
		}
		return HMACKey(key), nil
	case strings.HasPrefix(secret, "whsk_"):
		if err != nil || (len(key) != ed25519.SeedSize && len(key) != ed25519.PrivateKeySize) {
			return nil, invalid("whsk_ must be followed by an Ed25519 private key of 32 or 64 bytes in base64")
		}
		return ed25519Key(ed25519.NewKeyFromSeed(key[:ed25519.SeedSize])), nil
	case strings.HasPrefix(secret, "whpk_"):
		return nil, invalid("whpk_ is the public key, which the receiver needs; send the private key, whsk_")
	}
	return HMACKey([]byte(secret)), nil
}

// HMACKey returns a Key that signs with HMAC-SHA256.
func HMACKey(key []byte) Key {
	return func(content iter.Seq[[]byte]) string {
		mac := hmac.New(sha256.New, key)
		for chunk := range content {
			mac.Write(chunk)
		}
		return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
}

func ed25519Key(key ed25519.PrivateKey) Key {
	return func(content iter.Seq[[]byte]) string {
		return "v1a," + base64.StdEncoding.EncodeToString(ed25519.Sign(key, slices.Concat(slices.Collect(content)...)))
	}
}

// Sign sets the headers webhook-id and webhook-timestamp and, if there are keys, webhook-signature.
// The signature covers the ID and the timestamp too, so that a request cannot be replayed.
func Sign[T string | []byte](header http.Header, keys []Key, id string, now time.Time, body T) {
	timestamp := strconv.FormatInt(now.Unix(), 10)
	header.Set("Webhook-Id", id)
	header.Set("Webhook-Timestamp", timestamp)
	if len(keys) == 0 {
		return
	}

	const chunkBytes = 4 << 10 // so that a large string is not copied as a whole
	content := func(yield func([]byte) bool) {
		more := yield([]byte(id + "." + timestamp + "."))
		for offset := 0; more && offset < len(body); offset += chunkBytes {
			more = yield([]byte(body[offset:min(offset+chunkBytes, len(body))]))
		}
	}

	signatures := make([]string, len(keys))
	for i, key := range keys {
		signatures[i] = key(content)
	}
	header.Set("Webhook-Signature", strings.Join(signatures, " "))
}
