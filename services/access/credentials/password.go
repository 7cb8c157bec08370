// Package credentials creates and verifies passwords, sessions, tokens and key proofs.
//
// Passwords are hashed with argon2id and stored in the PHC format ($argon2id$v=19$m=…). bcrypt hashes,
// which etcd clients compute themselves, and hashes imported from RabbitMQ are verified too. All
// functions are safe for concurrent use.
package credentials

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/argon2"
	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sync/singleflight"

	"nekoq/internal/unexpanded"
	"nekoq/services/auth"
	"nekoq/services/errs"
)

// The argon2id parameters are OWASP's minimum. One hash costs 19 MiB and about 75 ms of CPU time.
const (
	memoryKiB = 19 << 10
	passes    = 2
	saltBytes = 16
	hashBytes = 32
)

// MaxPassword is the maximum length of a password in bytes.
const MaxPassword = 1024

// Passwords hashes and verifies passwords one at a time, because a few logins per second would otherwise
// use all CPUs.
type Passwords struct {
	queue   *hashQueue
	Guesses *Guesses // throttles wrong passwords
	Known   KnownPasswords

	inFlight singleflight.Group // logins in progress
}

// NewPasswords returns a hasher that queues up to maxWaiting callers. Beyond that, it rejects callers from
// the address and of the user that have the most.
func NewPasswords(maxWaiting int) *Passwords {
	return &Passwords{queue: newHashQueue(maxWaiting), Guesses: NewGuesses()}
}

// acquire waits for the turn of the caller in ctx.
func (p *Passwords) acquire(ctx context.Context) (release func(), err error) {
	caller := auth.FromContext(ctx)
	return p.queue.acquire(ctx, caller.Name, caller.Addr)
}

// CheckExpanded rejects a password such as ${ADMIN_PASSWORD}, unless the user has it already.
// storedHash is empty for a user who is new or has no password.
func (p *Passwords) CheckExpanded(ctx context.Context, password string, storedHash []byte) error {
	if !unexpanded.Is(password) {
		return nil
	}
	if len(storedHash) > 0 {
		if isSame, _, err := p.Verify(ctx, storedHash, password); isSame || err != nil {
			return err
		}
	}
	return unexpanded.Error("password")
}

// Hash returns the salted argon2id hash of a password.
func (p *Passwords) Hash(ctx context.Context, password string) ([]byte, error) {
	if password == "" || len(password) > MaxPassword {
		return nil, errs.Invalid("password", "", "1 to 1,024 bytes")
	}
	release, err := p.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer release()

	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // never fails (crypto/rand)
	key := argon2.IDKey([]byte(password), salt, passes, memoryKiB, 1, hashBytes)
	return fmt.Appendf(nil, "$argon2id$v=%d$m=%d,t=%d,p=1$%s$%s", argon2.Version, memoryKiB, passes,
		base64.RawStdEncoding.EncodeToString(salt), base64.RawStdEncoding.EncodeToString(key)), nil
}

// HashBcrypt is like Hash but uses bcrypt, so that the password still works when a snapshot is restored into etcd.
// cost is the work factor, or 0 for the default. Like etcd, it returns bcrypt's error for more than 72 bytes.
func (p *Passwords) HashBcrypt(ctx context.Context, password string, cost int) ([]byte, error) {
	release, err := p.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	return bcrypt.GenerateFromPassword([]byte(password), cost)
}

// IsForEtcd reports whether hash is a bcrypt hash, which etcd can verify.
func IsForEtcd(hash []byte) bool {
	_, err := bcrypt.Cost(hash)
	return err == nil
}

// dummyHash is the hash of a random password. Verifying against it makes an unknown user take as long as
// a wrong password.
var dummyHash = sync.OnceValue(func() []byte {
	password := rand.Text()
	hash, _ := NewPasswords(1).Hash(context.Background(), password) // the length is valid
	return hash
})

// Verify reports whether password matches hash. No password matches an empty hash. renew means that the
// hash is not argon2id and should be replaced.
func (p *Passwords) Verify(ctx context.Context, hash []byte, password string) (ok, renew bool, err error) {
	release, err := p.acquire(ctx)
	if err != nil {
		return false, false, err
	}
	defer release()

	ok, renew = verify(hash, password)
	return ok, renew, nil
}

// verify is Verify for a caller whose turn it is.
func verify(hash []byte, password string) (ok, renew bool) {
	if len(password) > MaxPassword {
		return false, false
	}
	hasHash := len(hash) > 0
	if !hasHash {
		hash = dummyHash()
	}

	if isRabbitHash(hash) {
		if ok = MatchesRabbitHash(hash, password); !ok {
			verifyArgon2(string(dummyHash()), password) // a quick failure would reveal that the user exists
		}
		return ok, ok
	}
	if !bytes.HasPrefix(hash, []byte("$argon2id$")) {
		ok = bcrypt.CompareHashAndPassword(hash, []byte(password)) == nil
		return ok, ok
	}
	return verifyArgon2(string(hash), password) && hasHash, false
}

// Attempt is one attempt to log in with a password.
type Attempt struct {
	User, Addr string
	Hash       []byte // the stored hash; empty if the user does not exist or cannot log in from Addr
	Password   string

	// A retired client fails, but does not count as a guesser if it sends the password of a disabled user, or a former one.
	Disabled   bool
	FormerHash []byte // see FormerHashes

	// Epoch, unless it is 0, identifies the present password among all that the user has had. See KnownPasswords.
	Epoch uint64
}

// LogIn is Verify with throttling. It fails with unauthenticated for a wrong password, and with
// too_many_requests during a pause. Identical concurrent attempts from one host share a check, and the
// repetition of a wrong one is neither hashed nor counted.
func (p *Passwords) LogIn(ctx context.Context, a Attempt, now time.Time) (renew bool, err error) {
	key := fmt.Sprintf("%q %v %q %q %t", a.User, hostOf(a.Addr), a.Hash, a.Password, a.Disabled)
	for {
		renewed, err, _ := p.inFlight.Do(key, func() (any, error) { return p.checkAttempt(ctx, a, now) })
		sharedCheckCanceled := ctx.Err() == nil && (errs.Has(err, errs.Canceled) || errs.Has(err, errs.DeadlineExceeded))
		if sharedCheckCanceled {
			continue
		}

		if err == nil {
			p.Known.Remember(a)
		}
		return renewed.(bool), err
	}
}

func (p *Passwords) checkAttempt(ctx context.Context, a Attempt, now time.Time) (renew bool, err error) {
	if err := p.Guesses.Admit(a, now); err != nil {
		return false, err
	}
	if p.Guesses.isRepeat(a, now) {
		return false, errWrongPassword()
	}

	release, err := p.queue.acquire(ctx, a.User, a.Addr)
	if err != nil {
		return false, err
	}
	defer release()
	if err := p.Guesses.Admit(a, now); err != nil {
		return false, err // the attempts ahead in the queue have begun a pause
	}

	valid, renew := verify(a.Hash, a.Password)
	if !valid || a.Disabled {
		p.reject(a, valid, now)
		return false, errWrongPassword()
	}

	p.Guesses.rememberRight(a)
	p.Guesses.Succeeded(a.User, a.Addr)
	return renew, nil
}

// reject records a failed attempt, whose password matches its hash only if the user is disabled.
func (p *Passwords) reject(a Attempt, matches bool, now time.Time) {
	if matches && isRabbitHash(a.Hash) {
		verify(nil, a.Password) // a quick failure would confirm the password
	}

	// Retired devices with one password look like spraying. The second hash takes as long without a former one.
	wasRight := false
	if p.Guesses.looksLikeSpraying(a, now) {
		wasRight, _ = verify(a.FormerHash, a.Password)
	}

	if matches || wasRight {
		p.Guesses.rememberRight(a)
	}
	p.Guesses.Reject(a, now)
}

func errWrongPassword() error { return errs.New(errs.Unauthenticated, "wrong user name or password") }

// verifyArgon2 reports whether password matches an argon2id hash. It rejects excessive cost parameters,
// because an etcd client may have supplied the hash.
func verifyArgon2(hash, password string) bool {
	parts := strings.Split(hash, "$")
	if len(parts) != 6 {
		return false
	}
	var memory, time uint32
	var threads uint8
	if _, err := fmt.Sscanf(parts[3], "m=%d,t=%d,p=%d", &memory, &time, &threads); err != nil ||
		memory > 1<<18 || time == 0 || time > 16 || threads == 0 {
		return false
	}
	salt, err := base64.RawStdEncoding.DecodeString(parts[4])
	if err != nil {
		return false
	}
	want, err := base64.RawStdEncoding.DecodeString(parts[5])
	if err != nil || len(want) == 0 || len(want) > 64 {
		return false
	}
	return subtle.ConstantTimeCompare(argon2.IDKey([]byte(password), salt, time, memory, threads, uint32(len(want))), want) == 1
}

// CheckHash rejects a hash from an etcd client unless Verify supports its algorithm.
func CheckHash(hash []byte) error {
	if _, err := bcrypt.Cost(hash); err != nil && !bytes.HasPrefix(hash, []byte("$argon2id$")) {
		return errs.Invalid("hashed_password", "", "a bcrypt hash")
	}
	return nil
}
