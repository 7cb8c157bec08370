package ascii

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestIsAlnumOr(t *testing.T) {
	for _, text := range []string{"", "azAZ09", "a_b-c"} {
		assert.True(t, IsAlnumOr(text, "_-"), text)
	}
	for _, text := range []string{"a.b", "`", "{", "@", "[", "/", ":", "é", "\xff", "\x00"} {
		assert.False(t, IsAlnumOr(text, "_-"), text)
	}
}
