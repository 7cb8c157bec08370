package credentials

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/crypto/bcrypt"

	"nekoq/services/errs"
)

// behindNAT returns an attempt from the address that all clients of these tests share.
func behindNAT(user, password string) Attempt {
	return Attempt{User: user, Password: password, Addr: "10.0.0.1:1"}
}

// fail makes n attempts that fail, and returns how many were checked.
func fail(g *Guesses, now time.Time, n int, attempt func(i int) Attempt) (checked int) {
	for i := range n {
		if a := attempt(i); g.Admit(a, now) == nil {
			g.Reject(a, now)
			checked++
		}
	}
	return checked
}

func TestRetiredDevicesLockOutNobody(t *testing.T) {
	for name, device := range map[string]func(i int) Attempt{
		"own accounts": func(i int) Attempt { return behindNAT(fmt.Sprint("old", i), fmt.Sprint("password", i)) },
		"one password": func(i int) Attempt { return behindNAT(fmt.Sprint("old", i), "password") },
		"one account":  func(int) Attempt { return behindNAT("meter", "password") },
		"one account at many addresses": func(i int) Attempt {
			return Attempt{User: "meter", Password: "password", Addr: fmt.Sprintf("10.0.%d.%d:1", i/250, 250-i%250)}
		},
	} {
		g, now := NewGuesses(), time.Now()
		for range 15 {
			fail(g, now, 900, device)
			require.NoError(t, g.Admit(behindNAT("meter", "right"), now), name)
			require.NoError(t, g.Admit(behindNAT("root", "right"), now), name)
			now = now.Add(10 * time.Minute)
		}
	}
}

func TestGuessingIsBoundedAndSparesItsNeighbours(t *testing.T) {
	for name, guess := range map[string]func(i int) Attempt{
		"many passwords": func(i int) Attempt { return behindNAT("alice", fmt.Sprint("guess", i)) },
		"many users":     func(i int) Attempt { return behindNAT(fmt.Sprint("user", i), "guess") },
	} {
		g, now := NewGuesses(), time.Now()
		require.Equal(t, freeAttempts, fail(g, now, 100, guess), name)

		g.Succeeded("alice", "10.0.0.1:2")
		later := func(i int) Attempt { return guess(100 + i) }
		require.Zero(t, fail(g, now, 100, later), name)
		require.Equal(t, 1, fail(g, now.Add(firstPause), 100, later), name)

		g.Reject(behindNAT("bob", "typo"), now)
		require.NoError(t, g.Admit(behindNAT("bob", "right"), now), name)
	}
}

func TestCredentialStuffingPausesAllButRoot(t *testing.T) {
	g, now := NewGuesses(), time.Now()
	checked := fail(g, now, 2*freeFailures, func(i int) Attempt { return behindNAT(fmt.Sprint("user", i), fmt.Sprint("leaked", i)) })

	require.Equal(t, freeFailures+freeAttempts, checked)
	require.NoError(t, g.Admit(behindNAT("root", "right"), now))
}

func TestDifferentPasswordsFromManyAddressesAreADistributedAttack(t *testing.T) {
	g, now := NewGuesses(), time.Now()
	checked := fail(g, now, 200*20, func(i int) Attempt {
		return Attempt{User: "alice", Password: fmt.Sprint("guess", i), Addr: fmt.Sprintf("10.0.0.%d:1", i/20)}
	})
	require.LessOrEqual(t, checked, 200+freeAddresses*freeAttempts)
}

func cheapHash(t *testing.T, password string) []byte {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	require.NoError(t, err)
	return hash
}

func TestRetiredDevicesMayShareThePasswordOfWorkingOnes(t *testing.T) {
	fleet, other := cheapHash(t, "fleet"), cheapHash(t, "other")
	for name, retired := range map[string]Attempt{
		"disabled": {Hash: fleet, Disabled: true},
		"changed":  {Hash: other, FormerHash: fleet},
	} {
		p, now := NewPasswords(1), time.Now()
		for i := range 2 * freeAttempts {
			retired.User, retired.Password = fmt.Sprint("old", i), "fleet"
			_, err := p.LogIn(t.Context(), retired, now)
			require.Equal(t, errs.Unauthenticated, errs.CodeOf(err), name)
		}

		_, err := p.LogIn(t.Context(), Attempt{User: "meter", Password: "fleet", Hash: fleet}, now)
		require.NoError(t, err, name)
	}
}

func TestRepeatedFailureNeedsNoTurn(t *testing.T) {
	p, now := NewPasswords(0), time.Now()
	disabled := Attempt{User: "meter", Password: "right", Hash: cheapHash(t, "right"), Disabled: true}
	_, err := p.LogIn(t.Context(), disabled, now)
	require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))

	release, err := p.acquire(t.Context())
	require.NoError(t, err)
	_, err = p.LogIn(t.Context(), disabled, now)
	require.Equal(t, errs.Unauthenticated, errs.CodeOf(err))
	release()

	enabled := disabled
	enabled.Disabled = false
	_, err = p.LogIn(t.Context(), enabled, now)
	require.NoError(t, err)
}
