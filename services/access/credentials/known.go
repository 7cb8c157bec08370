package credentials

import (
	"maps"
	"strings"
	"sync"
)

// KnownPasswords keeps, in memory only, the passwords with which RabbitMQ's users have logged in on this node.
//
// Tools set such a user's password as a hash, each time with a new salt. Only the password itself can tell that
// from a change, which must end the user's logins. No method returns a password. The zero value is ready for
// concurrent use.
type KnownPasswords struct {
	mu     sync.Mutex
	byUser map[string]knownPassword
}

type knownPassword struct {
	epoch uint64 // see Attempt.Epoch
	text  string
}

// Remember keeps the password of a successful attempt, if that has an Epoch.
func (k *KnownPasswords) Remember(a Attempt) {
	if a.Epoch == 0 {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.byUser == nil {
		k.byUser = map[string]knownPassword{}
	}
	if k.byUser[a.User].epoch < a.Epoch {
		k.byUser[strings.Clone(a.User)] = knownPassword{epoch: a.Epoch, text: strings.Clone(a.Password)}
	}
}

// Matches reports whether the user's password in an epoch is known, and matches the output of RabbitHash.
func (k *KnownPasswords) Matches(user string, epoch uint64, hash []byte) bool {
	k.mu.Lock()
	known, ok := k.byUser[user]
	k.mu.Unlock()
	return ok && known.epoch == epoch && MatchesRabbitHash(hash, known.text)
}

// Forget drops the passwords whose epoch has ended.
func (k *KnownPasswords) Forget(hasEnded func(user string, epoch uint64) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.byUser, func(user string, known knownPassword) bool { return hasEnded(user, known.epoch) })
}
