package bytesize

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSizesHaveNoExponent(t *testing.T) {
	require.Equal(t, "1000 MiB", Format(1000<<20))
	require.Equal(t, "1.21 GiB", Format(1234<<20))
}
