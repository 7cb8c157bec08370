package credentials

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"sync"
	"time"

	"nekoq/internal/share"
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
	mu      sync.Mutex
	used    map[[sha256.Size]byte]usedProof // by the hash of the proof
	byKey   share.Counter
	sweptAt time.Time
}

type usedProof struct {
	key     string
	expires time.Time
}

// maxProofs limits the replay cache, which holds only verified proofs.
const maxProofs = 100_000

var proofLimit = share.Limit{Max: maxProofs, Holders: "key"}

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
	earlier, isKnown := u.used[sum]
	if isKnown && now.Before(earlier.expires) {
		return errs.New(errs.Unauthenticated, "proof: already used; compute a new one, with a different nonce if it is for the same second").
			With(errs.Detail{Field: "proof"})
	}

	if isKnown {
		u.forget(sum)
	}
	if len(u.used) >= maxProofs {
		u.sweep(now)
	}
	if !u.byKey.Acquire(maxProofs, p.Key, 1) {
		return errs.New(errs.TooManyRequests, "too many logins with proofs within %s: %s; reuse access tokens until they expire",
			window, u.byKey.Usage(proofLimit))
	}

	if u.used == nil {
		u.used = map[[sha256.Size]byte]usedProof{}
	}
	u.used[sum] = usedProof{key: p.Key, expires: now.Add(2 * window)} // the proof's time may be up to one window ahead
	return nil
}

// Usage returns how full the replay cache is, and near its limit, which keys fill it.
func (u *Proofs) Usage(now time.Time) share.Usage {
	u.mu.Lock()
	defer u.mu.Unlock()

	if used := u.byKey.Used(); !share.NearlyReached(maxProofs, used) {
		return share.Usage{Limit: proofLimit, Used: used}
	}
	u.sweep(now)
	return u.byKey.Usage(proofLimit)
}

// sweep forgets the expired proofs. It does so at most once a second, because other logins wait meanwhile.
func (u *Proofs) sweep(now time.Time) {
	if now.Sub(u.sweptAt).Abs() < time.Second {
		return
	}
	u.sweptAt = now

	for sum, proof := range u.used {
		if !now.Before(proof.expires) {
			u.forget(sum)
		}
	}
}

func (u *Proofs) forget(sum [sha256.Size]byte) {
	u.byKey.Release(u.used[sum].key, 1)
	delete(u.used, sum)
}
