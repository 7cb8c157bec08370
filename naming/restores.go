package naming

import (
	"math"

	"nekoq/naming/internal/registry"
	"nekoq/services/errs"
)

// A restore is a registration in response to register_again. Unlike a new one, it must not replace a successor.

// clockToRestore returns the value of Registration.Restores for a version that a client has sent.
func clockToRestore(v registry.Version) uint64 {
	if v.String() == withheldToken {
		return 0
	}
	return min(v.Clock, math.MaxInt64)
}

// restoreTokens sets Restores in registrations from the tokens of the earlier ones, if the client has sent them.
func restoreTokens(list []registry.Registration, tokens []string) error {
	for i, token := range tokens {
		v, ok := registry.ParseVersion(token)
		if !ok {
			return errs.Invalid("tokens", token, "the tokens that the registration returned")
		}
		list[i].Restores = clockToRestore(v)
	}
	return nil
}
