package job

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/scheduling/api"
)

func TestResultIsSkippedOnlyIfTheLogEndsWithIt(t *testing.T) {
	for _, c := range []struct {
		log     []string
		run     api.Run
		isShown bool
	}{
		{[]string{"total: 42"}, api.Run{Output: "42"}, false},
		{nil, api.Run{Output: "42"}, false},
		{[]string{"counting", "42"}, api.Run{Output: "42"}, true},
		{[]string{"  one\ntwo\n"}, api.Run{Output: "one\ntwo"}, true},
		{[]string{"a long response"}, api.Run{Output: "ponse", Truncated: true}, true},
		{[]string{"done"}, api.Run{}, true},
	} {
		tail := ""
		for _, line := range c.log {
			tail = extendTail(tail, line)
		}
		assert.Equal(t, c.isShown, endsWithResult(tail, &c.run), "log %q, output %q", c.log, c.run.Output)
	}
}
