package queueowner

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrefixNeverChanges(t *testing.T) {
	require.Equal(t, "amq.gen-~545713d82ff01b4314218871-", Prefix("ann", 7))
	require.Equal(t, "amq.gen-", Prefix("", 0))
}
