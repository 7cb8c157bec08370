package backup

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOptionsDoNotChangeTheLocationOfAURL(t *testing.T) {
	require.True(t, sameLocation("s3://bucket/shop/?region=eu", "s3://bucket/shop"))
	require.False(t, sameLocation("s3://bucket/shop-drill", "s3://bucket/shop"))
}
