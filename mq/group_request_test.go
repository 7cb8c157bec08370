package mq

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/services/clock"
)

func TestOnlyNamedMembersStayActiveBetweenTakes(t *testing.T) {
	now := time.Now()
	require.True(t, (&member{name: "ann", lastSeen: now}).isActive(now))
	require.True(t, (&member{waiting: 1}).isActive(now))
	require.False(t, (&member{lastSeen: now}).isActive(now))
}

func TestSweepKeepsTheMemberThatTriggersIt(t *testing.T) {
	members := &memberRegistry{node: node{clock: clock.System()}, groups: map[groupKey]map[string]*member{}}
	key := groupKey{queue: "work"}
	members.beginWait(key, "")
	require.Len(t, members.groups[key], 1)
}
