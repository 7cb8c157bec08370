package credentials

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestThrottledAddressDoesNotLockOutOthers(t *testing.T) {
	for _, hosts := range [][2]string{{"10.0.0.1", "10.0.0.2"}, {"[2001:db8::1]", "[2001:db8::2]"}} {
		g, now := NewGuesses(), time.Now()
		guesser, alice := hosts[0], hosts[1]+":1"
		for port := range 1000 {
			g.Failed("alice", fmt.Sprint(guesser, ":", port), now)
		}
		require.Error(t, g.Check("alice", guesser+":1", now))
		require.Error(t, g.Check("bob", guesser+":1", now))

		// She may even mistype, and her login does not end the pause of the other address.
		g.Failed("alice", alice, now)
		require.NoError(t, g.Check("alice", alice, now))
		g.Succeeded("alice", alice)
		require.Error(t, g.Check("alice", guesser+":1", now))
		require.NoError(t, g.Check("alice", guesser+":1", now.Add(maxPause)))
	}
}

func TestGuessingFromManyAddressesIsThrottled(t *testing.T) {
	for format, most := range map[string]int{"10.0.0.%d:1": 200 + freeAddresses*freeAttempts, "[2001:db8::%d]:1": 1 + freeAddresses*freeAttempts} {
		g, now, guesses := NewGuesses(), time.Now(), 0
		for host := range 200 {
			for addr := fmt.Sprintf(format, host); g.Check("Alice ", addr, now) == nil; guesses++ {
				g.Failed("alice", addr, now)
			}
		}
		require.LessOrEqual(t, guesses, most)
		require.NoError(t, g.Check("alice", "192.0.2.1:1", now))
	}
}

func TestGuessesStayBoundedAndKeepPauses(t *testing.T) {
	g, now := NewGuesses(), time.Now()
	for range freeAttempts {
		g.Failed("alice", "10.0.0.1:1", now)
	}
	for i := range maxCounters {
		g.Failed(fmt.Sprint("user", i), fmt.Sprintf("[2001:db8::%x:%x]:1", i>>16, i&0xffff), now)
	}

	require.Less(t, len(g.failures), maxCounters+4)
	require.Error(t, g.Check("alice", "10.0.0.1:1", now))
}
