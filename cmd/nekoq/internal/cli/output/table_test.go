package output

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Untrusted text can neither break a table nor control the terminal.
func TestTableQuotesControlCharacters(t *testing.T) {
	var out strings.Builder
	tab := NewTable(&out)
	tab.Row("NAME", "DESCRIPTION")
	tab.Row("a\tb", "one\ntwo\x1b[31m")
	tab.Row("\xff", "")
	tab.Row("ü x", 7)
	tab.Text("as\nit is\n")
	require.NoError(t, tab.Flush())
	require.Equal(t, `NAME    DESCRIPTION
"a\tb"  "one\ntwo\x1b[31m"
"\xff"  -
ü x     7
as
it is
`, out.String())
}

func TestCount(t *testing.T) {
	for want, got := range map[string]string{
		"0 items": Count(0, "item"), "1 item": Count(1, "item"), "2 items": Count(2, "item"), "1 entry": Count(1, "entry"), "2 entries": Count(2, "entry"),
	} {
		require.Equal(t, want, got)
	}
}
