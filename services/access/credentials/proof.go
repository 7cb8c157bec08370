package credentials

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"strconv"
	"sync"
	"time"

	"nekoq/services/errs"
)

// Proof demonstrates possession of a service account key's secret without sending it. Sum is the
// hex-encoded HMAC-SHA256 of the key ID, the time and the nonce, joined by newlines and keyed with the
// secret.
type Proof struct {
	Key   string
	Time  int64  // Unix seconds
	Nonce string // arbitrary; allows several proofs within one second
	Sum   string
}

// NewProof computes the proof of a secret for the given time.
func NewProof(key, secret, nonce string, now time.Time) Proof {
	p := Proof{Key: key, Time: now.Unix(), Nonce: nonce}
	p.Sum = hex.EncodeToString(p.sum(secret))
	return p
}

func (p *Proof) sum(secret string) []byte {
	m := hmac.New(sha256.New, []byte(secret))
	m.Write([]byte(p.Key + "\n" + strconv.FormatInt(p.Time, 10) + "\n" + p.Nonce))
	return m.Sum(nil)
}

// IsOf reports whether the proof was computed with secret.
func (p *Proof) IsOf(secret string) bool {
	sum, err := hex.DecodeString(p.Sum)
	return err == nil && hmac.Equal(sum, p.sum(secret))
}

// Proofs prevents the replay of proofs on this node.
type Proofs struct {
	mu   sync.Mutex
	used map[[sha256.Size]byte]time.Time // proof hash → when the entry expires
}

// maxProofs limits the replay cache, which holds only verified proofs.
const maxProofs = 100_000

// CheckTime rejects a proof whose time differs from now by more than window.
func (p *Proof) CheckTime(window time.Duration, now time.Time) error {
	if skew := now.Sub(time.Unix(p.Time, 0)).Abs(); skew > window {
		return errs.New(errs.Unauthenticated,
			"time: the proof differs by %s from the server's clock, which shows %s; the limit is auth.proof_window = %s",
			skew.Round(time.Second), now.UTC().Format(time.RFC3339), window).With(errs.Detail{Field: "time", Limit: window.String()})
	}
	return nil
}

// Use records a verified proof, and rejects it if it was used before.
func (u *Proofs) Use(p *Proof, window time.Duration, now time.Time) error {
	sum := sha256.Sum256([]byte(p.Key + "\n" + p.Sum))
	u.mu.Lock()
	defer u.mu.Unlock()
	if expires, used := u.used[sum]; used && now.Before(expires) {
		return errs.New(errs.Unauthenticated, "proof: already used; compute a new one, with a different nonce if it is for the same second").
			With(errs.Detail{Field: "proof"})
	}

	if len(u.used) >= maxProofs {
		maps.DeleteFunc(u.used, func(_ [sha256.Size]byte, expires time.Time) bool { return !now.Before(expires) })
		if len(u.used) >= maxProofs {
			return errs.New(errs.TooManyRequests, "too many logins with proofs within %s; the limit is %d", window, maxProofs)
		}
	}
	if u.used == nil {
		u.used = map[[sha256.Size]byte]time.Time{}
	}
	u.used[sum] = now.Add(2 * window) // the proof's time may be up to one window ahead
	return nil
}
