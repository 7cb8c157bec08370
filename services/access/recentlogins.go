package access

import (
	"time"

	"nekoq/services/access/credentials"
)

// recentLogins confirms a password that was checked a moment ago, without a hash.
//
// A miss tells the caller that its password is wrong. The check that follows counts that guess, unless the queue
// is full or the caller hangs up first. Such guesses are counted here. Too many only make their sender take the
// slow path, so the errors do not reveal who has logged in.
type recentLogins struct {
	passwords basicAuthCache
	users     basicAuthCache // those who have an entry in passwords
	unchecked *credentials.Guesses
}

func newRecentLogins() *recentLogins { return &recentLogins{unchecked: credentials.NewGuesses()} }

func passwordKey(a credentials.Attempt) basicAuthKey {
	return newBasicAuthKey(a.User, a.Hash, a.Password)
}

func userKey(a credentials.Attempt) basicAuthKey { return newBasicAuthKey(a.User, a.Hash, "") }

// add records a successful check.
func (r *recentLogins) add(a credentials.Attempt, now time.Time) {
	r.passwords.add(passwordKey(a), now)
	r.users.add(userKey(a), now)
}

// confirms reports whether the attempt needs no check.
func (r *recentLogins) confirms(a credentials.Attempt, now time.Time) bool {
	return r.passwords.has(passwordKey(a), now) && r.unchecked.Admit(a, now) == nil
}

// noteUnchecked records an attempt that ended without a verdict on its password.
func (r *recentLogins) noteUnchecked(a credentials.Attempt, now time.Time) {
	isWrong := r.users.has(userKey(a), now) && !r.passwords.has(passwordKey(a), now)
	if isWrong && r.unchecked.Admit(a, now) == nil {
		r.unchecked.Reject(a, now)
	}
}
